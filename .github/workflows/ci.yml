name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # Some tests make network and mount namespaces.
    container:
      image: rust:1-bookworm
      options: --privileged --init --ulimit nofile=65536
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add clippy rustfmt
      - run: cargo install --locked cargo-nextest
      - run: .ci/run
