# Sentinel on Raft. `make help` lists the targets.

CARGO ?= cargo
RUNS ?= 10
HISTORIES ?= 300000
FROM ?= 1
MASTERS ?= 10,100,500,1000,2000

# cargo-nextest if it is there (it honours .config/nextest.toml), else cargo test, one real-process test at a time.
NEXTEST := $(shell $(CARGO) nextest --version >/dev/null 2>&1 && echo yes)
# Only the simulator is picked with -p: cargo gives a part of the workspace other features than the whole, and compiles it anew for them.
ifeq ($(NEXTEST),yes)
RUN_TESTS = $(CARGO) nextest run --workspace && $(CARGO) test --workspace --doc --quiet
RUN_SOAK = $(CARGO) nextest run --cargo-profile soak --workspace -E 'package(integration)' --profile soak
else
RUN_TESTS = $(CARGO) test --workspace --no-fail-fast -- --test-threads=1
RUN_SOAK = $(CARGO) test --profile soak -p integration --no-fail-fast -- --test-threads=1 --nocapture
endif

.DEFAULT_GOAL := help
.PHONY: help demo cluster test console-test sim sim-long soak bench bench-scale rare-code fuzz check fix deps

help: ## List the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/  make \1\t\2/' | expand -t 18

deps: ## Install redis-server, and a linker, from the system's packages if they are missing
	@deploy/install-deps.sh build server

demo: deps ## Start one master, two replicas and three nodes, kill the master, and watch the failover
	$(CARGO) build --bin sentinel-node --bin demo
	@$(CARGO) run --quiet --bin demo

cluster: deps ## The same deployment, left running until Ctrl-C
	$(CARGO) build --bin sentinel-node --bin cluster
	@$(CARGO) run --quiet --bin cluster

test: deps ## All tests, including those with real processes and real client libraries
	@deploy/install-deps.sh sentinel openssl tools clients
	$(CARGO) build --workspace --all-targets
	SENTINEL_TEST_SLACK=$${SENTINEL_TEST_SLACK:-3} PROPTEST_RNG_SEED=$${PROPTEST_RNG_SEED:-1} $(RUN_TESTS)

console-test: deps ## The console in headless Chromium, with pictures of it in target/console (part of test where Chromium is there)
	@deploy/install-deps.sh browser
	$(CARGO) build --bin sentinel-node
	$(CARGO) test --workspace --test console -- --test-threads=1 --nocapture

sim: ## The simulator: 20,000 histories of data, 6,000 of members, and every rule put out of force once
	$(CARGO) run --profile soak --quiet -p simulator -- --histories 6000
	$(CARGO) run --profile soak --quiet -p simulator -- --known-mutants
	$(CARGO) run --profile soak --quiet -p simulator -- --data --histories 20000
	$(CARGO) run --profile soak --quiet -p simulator -- --data --known-mutants

sim-long: ## The simulator for hours (HISTORIES=300000 FROM=1)
	$(CARGO) run --profile hunt --quiet -p simulator -- --histories $(HISTORIES) --from $(FROM)
	$(CARGO) run --profile hunt --quiet -p simulator -- --data --histories $(HISTORIES) --from $(FROM)

soak: deps ## The real-process tests with their full repetitions, strict limits of time, release build (hours)
	@deploy/install-deps.sh openssl clients
	$(CARGO) build --profile soak --bin sentinel-node
	SENTINEL_TEST_SOAK=1 $(RUN_SOAK)

bench: deps ## Failover time and address queries beside the system's redis-sentinel (RUNS=10 BEFORE=another/sentinel-node)
	@deploy/install-deps.sh bench
	$(CARGO) build --release --bin sentinel-node --bin bench
	@$(CARGO) run --release --quiet --bin bench -- --runs $(RUNS) $(if $(BEFORE),--before $(BEFORE))

bench-scale: deps ## Hundreds of masters beside the system's redis-sentinel (MASTERS=10,100 ONLY=ours ARGS="--down-after 6000")
	@deploy/install-deps.sh bench
	$(CARGO) build --release --bin sentinel-node --bin bench-scale
	@$(CARGO) run --release --quiet --bin bench-scale -- --masters $(MASTERS) $(if $(ONLY),--only $(ONLY)) $(ARGS)

rare-code: ## List anew the code that seldom runs, which the linker puts aside (needs valgrind)
	$(CARGO) build --release --bin sentinel-node --bin bench-scale
	@deploy/rare-code.sh

fuzz: ## Fuzz every parser, and the property tests with new inputs (TIME=600 seconds each; TARGETS="conf acl")
	@integration/fuzz/run $(TARGETS)

check: ## Formatting, lints, documentation, architecture: changes nothing
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps --quiet
	$(CARGO) test --quiet --workspace --test architecture

fix: ## Format, and apply what clippy can repair
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all
