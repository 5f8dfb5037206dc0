# Sentinel on Raft. `make help` lists the targets.

CARGO ?= cargo
RUNS ?= 10
HISTORIES ?= 300000
FROM ?= 1
MASTERS ?= 10,100,500,1000,2000
# For parity, bench and chaos, such as CONDITIONS="rtt=70 rtt=300,tls fsync=200": see docs/dev/TESTING.md.
UNDER = $(foreach set,$(CONDITIONS),--conditions $(set))

export CARGO
# Where tools/install-deps.sh puts redis-server for a user without sudo.
export PATH := $(PATH):$(CURDIR)/target/servers/unpacked/bin
TARGET = $(or $(CARGO_TARGET_DIR),target)
# One cargo command for the node and its driver, so that their dependencies are compiled once.
BUILD = $(CARGO) build -p sentinel-node -p integration --bin sentinel-node
BUILD_SHIPPED = $(CARGO) build --profile shipped --locked -p sentinel-node
# The benchmarks measure the binary of the package.
bench bench-proxy bench-scale bench-surface: export SENTINEL_PROGRAM ?= $(TARGET)/shipped/sentinel-node
# The benchmarks compare with Redis 8's Sentinel, or with the system's where that cannot be installed. They print its version.
WITH_REDIS_8 = tools/install-servers; PATH="$(CURDIR)/target/servers/redis-8/bin:$$PATH"
SCRIPTS = .ci/run $(filter-out tools/debian,$(wildcard tools/*)) tools/debian/p* deploy/container/* deploy/*.sh $(filter-out %.py,$(wildcard integration/install/*))

.DEFAULT_GOAL := help
.PHONY: help demo cluster dist deps \
	test test-all test-rest test-deps check fix reference \
	parity chaos sim sim-long fuzz soak proxy-test servers-test crash-test console-test \
	bench bench-proxy bench-scale bench-surface bench-latency \
	release-check upgrade-test dist-test container-test rotation-test msrv-check audit

##@ Try it and install it

help: ## List the targets
	@sed -nE 's/^##@ (.*)/\1/p; s/^([a-z-]+):.*## (.*)/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 24

demo: deps ## Start one master, two replicas and three nodes, kill the master, and watch the failover
	$(BUILD) --bin demo
	@$(TARGET)/debug/demo

cluster: deps ## The same deployment, left running until Ctrl-C
	$(BUILD) --bin cluster
	@$(TARGET)/debug/cluster

dist: ## Build a tarball and a Debian package in target/dist
	@tools/install-deps.sh build
	$(BUILD_SHIPPED)
	@tools/dist

deps: ## Install redis-server, and a linker, from the system's packages if they are missing
	@tools/install-deps.sh build server

##@ Change it

test: deps ## The product's tests, the transcripts and the essential scenarios; needs no root (ONLY=name finds any test)
ifdef ONLY
	@tools/run-tests all $(ONLY)
else
	@tools/run-tests essential
	$(CARGO) test --workspace --doc --quiet
endif

test-all: test-deps ## All tests, with real client libraries; some need root (ONLY=name)
	@$(MAKE) --no-print-directory test
	@$(if $(ONLY),,$(MAKE) --no-print-directory test-rest)

test-rest: test-deps ## The tests that make test leaves out
	@if command -v python3 >/dev/null; then python3 -m unittest discover -s integration/chaos; else echo "SKIPPED for lack of python3: the chaos checker"; fi
	@tools/run-tests rest

test-deps: deps
	@tools/install-deps.sh sentinel openssl tools network clients $(if $(filter true,$(CI)),browser)

check: ## Formatting, lints, documentation, architecture: changes nothing
	@tools/install-deps.sh build lint python
	shellcheck $(SCRIPTS)
	shellcheck --shell=sh --exclude=SC2153,SC3028 deploy/chart/files/*.sh
	tools/lint-python
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps --quiet
	$(CARGO) test --quiet --workspace --test architecture
	$(CARGO) check --quiet --locked --manifest-path integration/fuzz/Cargo.toml --target-dir $(TARGET)

fix: ## Format, and apply what clippy can repair
	@tools/install-deps.sh build
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all

reference: ## Regenerate the option, command and route references in docs/reference
	@tools/install-deps.sh build
	UPDATE_REFERENCE=1 $(CARGO) test --workspace --test admin manual::the_references

##@ Search for faults

parity: deps ## Operations on real servers, beside redis-sentinel (ARGS="--mishaps 150", "--restarts 150", "--random 100 --seed 1", or parts of scenario names)
	@tools/install-deps.sh sentinel clients $(if $(CONDITIONS)$(findstring --mishaps,$(ARGS))$(findstring --restarts,$(ARGS)),network)
	@tools/install-servers
	$(BUILD) --release --bin parity
	@$(TARGET)/release/parity $(UNDER) $(ARGS)

chaos: deps ## Random faults on real processes: Redis Sentinel, async and sync side by side (needs root; ARGS="--faults 200 --seed 1")
	@tools/install-deps.sh sentinel network python
	$(BUILD) --release --locked
	@for conditions in $(or $(CONDITIONS),mixed); do \
		python3 integration/chaos --node $(TARGET)/release/sentinel-node --conditions $$conditions $(ARGS) || exit; \
	done

sim: ## The simulator: 20,000 histories of data under each durability and of evictions, 6,000 of members, every mutation, and slow links and disks
	@tools/install-deps.sh build
	$(CARGO) run --profile soak --quiet -p simulator -- --histories 6000
	$(CARGO) run --profile soak --quiet -p simulator -- --from 500000000 --histories 20000
	$(CARGO) run --profile soak --quiet -p simulator -- --known-mutants
	$(CARGO) run --profile soak --quiet -p simulator -- --data --histories 20000
	$(CARGO) run --profile soak --quiet -p simulator -- --data --sync --histories 20000
	$(CARGO) run --profile soak --quiet -p simulator -- --data --safeguard --histories 3000
	$(CARGO) run --profile soak --quiet -p simulator -- --data --sync --safeguard --histories 3000
	$(CARGO) run --profile soak --quiet -p simulator -- --data --known-mutants
	for world in "" --data "--data --sync"; do \
		$(CARGO) run --profile soak --quiet -p simulator -- $$world --from 1000000000 --histories 3000 || exit; \
	done

sim-long: ## The simulator for hours (HISTORIES=300000 FROM=1)
	@tools/install-deps.sh build
	$(CARGO) run --profile hunt --quiet -p simulator -- --histories $(HISTORIES) --from $(FROM)
	$(CARGO) run --profile hunt --quiet -p simulator -- --data --histories $(HISTORIES) --from $(FROM)
	$(CARGO) run --profile hunt --quiet -p simulator -- --data --sync --histories $(HISTORIES) --from $(FROM)

fuzz: ## Fuzz every parser, and the property tests with new inputs (TIME=600 seconds each; TARGETS="conf acl")
	@tools/install-deps.sh build
	@integration/fuzz/run $(TARGETS)

soak: deps ## The real-process tests with their full repetitions, one at a time, optimised (hours)
	@tools/install-deps.sh sentinel openssl tools network clients browser
	@tools/install-servers
	SENTINEL_TEST_SOAK=1 $(CARGO) test --profile soak --workspace --tests --no-fail-fast -- --test-threads=1 --nocapture
	SENTINEL_TEST_SOAK=1 $(CARGO) test --profile soak --workspace --tests --no-fail-fast -- --test-threads=1 --nocapture --ignored stops:: total_outage:: dual_channel_ proxy_applications::

proxy-test: deps ## Compare the proxy with Redis itself, in 2,000 generated sessions on each server version; switch over under busy applications
	@tools/install-deps.sh openssl tools clients
	@tools/install-servers
	$(CARGO) test --workspace --tests -- --ignored --nocapture --test-threads=1 proxy_errors:: proxy_differential:: proxy_applications::needs_python::needs_node::under_

servers-test: deps ## Load the directives of newer servers; fail over with Kvrocks, and with Redis 6.0 if REDIS_6_0 is the path of its redis-server
	@tools/install-servers
	@tools/install-servers kvrocks
	$(CARGO) test --workspace --test config -- --ignored every_directive::
	@$(if $(REDIS_6_0),,echo "SKIPPED for lack of REDIS_6_0: Redis 6.0")
	$(CARGO) test --workspace --test failover -- --ignored other_servers::$(if $(REDIS_6_0),,kvrocks)

crash-test: deps ## Twenty tries of each fault that must not be taken for a crash, and twenty failovers on full disks (needs root)
	@tools/install-deps.sh network python
	SENTINEL_TEST_SOAK=1 $(CARGO) test --workspace --test parity -- --test-threads=4 crashes:: all_disks_are_full

console-test: deps ## The console in headless Chromium, with screenshots in target/console
	@tools/install-deps.sh browser tools
	$(CARGO) test --workspace --tests console -- --test-threads=1 --nocapture

##@ Measure it

bench: deps ## Outages, failover time, queries and idle CPU beside Redis Sentinel (RUNS=10 BEFORE=another/sentinel-node)
	@tools/install-deps.sh bench network python
	$(BUILD_SHIPPED)
	$(CARGO) build --release -p integration --bin bench
	@$(WITH_REDIS_8) $(TARGET)/release/bench --runs $(RUNS) $(if $(BEFORE),--before $(BEFORE)) $(UNDER) $(ARGS)

bench-proxy: deps ## The proxy beside HAProxy, and the cost of durability sync (BEFORE=another/sentinel-node)
	@tools/install-deps.sh bench tools
	$(BUILD_SHIPPED)
	$(CARGO) build --release -p integration --bin bench-proxy
	@$(TARGET)/release/bench-proxy $(if $(BEFORE),--before $(BEFORE)) $(ARGS)

bench-scale: deps ## Hundreds of masters beside Redis Sentinel (MASTERS=10,100 ONLY=ours ARGS="--down-after 6000")
	@tools/install-deps.sh bench
	$(BUILD_SHIPPED)
	$(CARGO) build --release -p integration --bin bench-scale
	@$(WITH_REDIS_8) $(TARGET)/release/bench-scale --masters $(MASTERS) $(if $(ONLY),--only $(ONLY)) $(ARGS)

bench-surface: deps ## Every command, route and subcommand at a small size and at the limits (ARGS="replicas=2,37 proxy")
	@tools/install-deps.sh bench tools browser
	$(BUILD_SHIPPED)
	$(CARGO) build --release -p integration --bin bench-surface
	@$(WITH_REDIS_8) $(TARGET)/release/bench-surface $(ARGS)

bench-latency: deps ## Reaction times in the scenarios of the tests, beside redis-sentinel and the budgets
	@tools/install-deps.sh bench
	$(BUILD) --release
	@tools/bench-latency

##@ Release it

release-check: ## The long checks that CI leaves out, with one table of results (PARTS="upgrade parity ...")
	@tools/release-check $(PARTS)

upgrade-test: deps ## Upgrade running clusters of the previous release, and see an older one refused
	@tools/build-releases 80dbce7d
	@tools/install-servers
	$(CARGO) test --workspace --tests -- --ignored upgrades:: mixed_versions_

dist-test: deps dist ## Install the package, the tarball and the git checkout, and fail over with each (needs root)
	@tools/install-deps.sh network sentinel systemd
	@tools/build-releases package
	integration/install/packages
	integration/install/systemd
	root=$$(mktemp -d) && trap 'rm -rf "$$root"' EXIT && cd "$$root" && \
		$(CARGO) install --locked --git "file://$(CURDIR)" --root . sentinel-node && "$(CURDIR)/integration/install/quickstart" "$$root/bin"

container-test: deps ## Validate the chart and the Compose file, and run their commands as processes (needs root)
	@tools/install-deps.sh network openssl python tools
	@tools/build-releases
	@tools/install-servers
	@tools/install-servers kubernetes
	$(BUILD) --release --locked
	for test in chart compose; do \
		PATH="$$PATH:$(CURDIR)/target/servers/kubernetes/bin" integration/install/$$test "$(abspath $(TARGET))/release/sentinel-node" || exit; \
	done

rotation-test: deps ## Follow each procedure of docs/ROTATION.md under a writing client (needs root)
	@tools/install-deps.sh network openssl
	$(BUILD) --release --locked
	integration/install/rotation "$(abspath $(TARGET))/release/sentinel-node"

msrv-check: ## Compile everything with the oldest supported Rust, from conda-forge
	@tools/install-deps.sh build
	@tools/install-servers rust
	PATH="$(CURDIR)/target/servers/rust/bin:$$PATH" cargo check --locked --workspace --all-targets --target-dir $(TARGET)/msrv

audit: ## Check the dependencies' advisories, licences and sources with cargo-deny
	@tools/install-deps.sh build
	@$(CARGO) deny --version >/dev/null 2>&1 || test -x target/tools/bin/cargo-deny || $(CARGO) install --locked --debug --root target/tools cargo-deny@0.18.9
	PATH="$$PATH:$(CURDIR)/target/tools/bin" $(CARGO) deny --locked check $(ARGS)
