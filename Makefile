# Run `make` to list the commands. The demo and the tests share one build. Packages and measurements use the release profile.

# Use ccache if it is installed, and find cargo even if it is not on the PATH.
export PATH := /usr/lib/ccache:$(PATH):$(HOME)/.cargo/bin

TARGET := $(if $(CARGO_TARGET_DIR),$(CARGO_TARGET_DIR),target)
LOGMESH := $(TARGET)/debug/logmesh

.PHONY: help setup setup-tests build demo test bench bench-page soak lint lint-scripts sim web web-check

help:
	@echo "make demo    start three nodes, send logs, kill one, query, repair (DEMO_ONCE=1: stop at the end)"
	@echo "make example-ranking  train a model on its logs, roll it out, and roll a bad version back"
	@echo "make build   build $(LOGMESH)"
	@echo "make deb     build the Debian package in $(OUT) (BINARY=FILE: pack this binary instead of a release build)"
	@echo "make dist    build the archive with completions and manual pages, likewise"
	@echo "make image   build the container image, likewise (IMAGE=NAME:TAG, ENGINE=docker or podman)"
	@echo "make test    run all tests, including the end-to-end tests with real processes"
	@echo "make bench   compare speed and disk usage with ClickHouse (VICTORIALOGS=FILE: and with it; GB=0.1: fewer logs)"
	@echo "make bench-fleet  measure idle cost, failure detection and queries with 10 and 100 nodes"
	@echo "make soak    run millions of random queries, and measure the page for 10 minutes (make bench-page: briefly)"
	@echo "make lint    check formatting, clippy and documentation (make lint-scripts: the other languages)"
	@echo "make sim     run the simulator (ARGS='--help' lists its commands)"
	@echo "make web     rebuild the page after a change in node/web/src (needs Node.js)"
	@echo "make setup   install missing build tools (Debian and Ubuntu)"

setup:
	@bash deploy/setup.sh

setup-tests:
	@bash deploy/setup.sh tests

# Selecting a test gives the dependencies the same features as in `make test`, so that they are compiled only once.
build: setup
	cargo build --workspace --bin logmesh --test tidy

.PHONY: release deb dist image soak-packages soak-examples

# The binary to pack, and the directory for the packages.
BINARY :=
OUT := $(TARGET)/dist

release: setup
	cargo build --release --locked -p logmesh

deb dist image: $(if $(BINARY),,release)
	@bash deploy/setup.sh $@
	@bash deploy/package/build.sh $@ "$(or $(BINARY),$(TARGET)/release/logmesh)" "$(OUT)"

# Installs and runs the packages. Needs root.
soak: soak-packages
soak-packages: $(if $(BINARY),,build)
	@bash deploy/setup.sh package-tests
	for test in files debian compose; do bash tests/packages/$$test.sh "$(or $(BINARY),$(LOGMESH))" || exit; done

# Runs the examples for Docker's log drivers and the OpenTelemetry Collector. Needs root.
soak: soak-examples
soak-examples: $(if $(BINARY),,build)
	@bash deploy/setup.sh example-tests
	for test in docker collector; do bash tests/packages/$$test.sh "$(or $(BINARY),$(LOGMESH))" || exit; done

# Measures disk and searches in a mesh of six nodes, one of which receives all logs.
.PHONY: bench-entry
soak: bench-entry
bench-entry: setup-tests
	$(E2E) balance:: -- --ignored --nocapture

# Compares a backup and a restore with copying the same bytes. GB is the size of the lines.
.PHONY: bench-backup
soak: bench-backup
bench-backup: setup-tests
	LOGMESH_TEST_GB=$(or $(GB),1) \
		$(if $(BINARY),LOGMESH_TEST_BINARY=$(abspath $(BINARY)) cargo test --workspace --test e2e,$(E2E)) backup::speed:: -- --ignored --nocapture

# Kills nodes 20 times while Alertmanager and Prometheus receive alerts and samples.
.PHONY: soak-alerts
soak: soak-alerts
soak-alerts: setup-tests
	LOGMESH_TEST_ALERT_KILLS=20 $(E2E) alerts::kills:: -- --nocapture

# Reads an export with Spark and ClickHouse from PyPI. Needs Java 17 or later.
.PHONY: soak-export bench-export
soak: soak-export
soak-export: setup-tests
	@command -v java >/dev/null || bash deploy/setup.sh format-tests
	cargo test --workspace --test e2e export::engines:: -- --ignored

# The binary for the tests that are scripts.
TESTED := $(or $(BINARY),$(LOGMESH_TEST_BINARY),$(LOGMESH))
BUILD_TESTED := $(if $(BINARY)$(LOGMESH_TEST_BINARY),,build)

# Runs deploy/examples/ranking, in which a model is trained, rolled out and rolled back. ARGS=--short sends less traffic.
.PHONY: example-ranking soak-ranking test-models
soak: soak-ranking
example-ranking soak-ranking: $(BUILD_TESTED)
	bash deploy/examples/ranking/run.sh --logmesh "$(TESTED)" $(ARGS)

# Builds one training set with DuckDB, Spark and Feast. Needs Java 17 or later.
.PHONY: soak-training
soak: soak-training
soak-training: $(BUILD_TESTED)
	@command -v java >/dev/null || bash deploy/setup.sh spark
	python=$$(bash deploy/examples/python-environment.sh training-set) && \
		"$$python" -B tests/models/training_sets.py "$(TESTED)" duckdb spark feast

# The short forms of both, for `make test`.
test-models: $(BUILD_TESTED)
	python=$$(bash deploy/examples/python-environment.sh ranking) && \
		"$$python" -B tests/models/training_sets.py "$(TESTED)" duckdb
	bash deploy/examples/ranking/run.sh --logmesh "$(TESTED)" --short

# Exports one hour with GB gigabytes of each of the KINDS of `logmesh generate`.
KINDS ?= json
bench-export: setup
	LOGMESH_BENCH_GB=$(GB) LOGMESH_BENCH_KINDS='$(KINDS)' \
		$(if $(BINARY),LOGMESH_TEST_BINARY=$(abspath $(BINARY)) cargo test --workspace --test e2e,$(E2E)) export::bench:: -- --ignored --nocapture

# Checks the reference tables for experiments against SciPy and statsmodels, and prints the simulated verdicts.
STATISTICS := $(TARGET)/tmp/statistics
.PHONY: soak-experiment bench-experiment
soak: soak-experiment
soak-experiment: setup-tests
	python3 -m venv $(STATISTICS)
	$(STATISTICS)/bin/pip install --quiet --no-compile numpy==2.4.6 scipy==1.17.1 statsmodels==0.15.0
	$(STATISTICS)/bin/python -B node/experiment/tests/reference.py node/experiment/tests/reference.jsonl
	cargo test -p logmesh-experiment --lib -- --nocapture

# Compares an experiment with DuckDB on the exported files. Each of the UNITS has ten lines.
bench-experiment: setup-tests
	LOGMESH_BENCH_UNITS=$(or $(UNITS),5000000) \
		$(if $(BINARY),LOGMESH_TEST_BINARY=$(abspath $(BINARY)) cargo test --workspace --test e2e,$(E2E)) experiments::bench:: -- --ignored --nocapture

# Runs the real programs of deploy/manual/formats.md. Needs root, and Go 1.21 or later.
.PHONY: soak-formats
soak: soak-formats
soak-formats: setup-tests
	@bash deploy/setup.sh format-tests
	cargo test --workspace --test e2e formats:: -- --ignored

# Runs the tests that use an S3 server against SeaweedFS from conda-forge. Needs micromamba.
SEAWEEDFS := $(TARGET)/tmp/seaweedfs
.PHONY: soak-s3
soak: soak-s3
soak-s3: setup-tests $(SEAWEEDFS)/bin/weed
	LOGMESH_TEST_S3=seaweedfs cargo test --workspace --test e2e -- buckets:: backup:: archive:: export:: erasure::

$(SEAWEEDFS)/bin/weed:
	@command -v micromamba >/dev/null || { echo "Install micromamba, which installs SeaweedFS, then run make again." >&2; exit 1; }
	micromamba create --quiet --yes --prefix $(abspath $(SEAWEEDFS)) --override-channels --channel conda-forge seaweedfs=4.18

demo: build
	@LOGMESH=$(abspath $(LOGMESH)) bash deploy/demo/run.sh

# Replaces hosts of a real mesh under load. Needs root. LOGMESH_FLEET_NODES and LOGMESH_FLEET_MINUTES set the size.
.PHONY: soak-fleet
soak: soak-fleet
soak-fleet: setup-tests
	$(E2E) churn:: -- --ignored --nocapture

# Runs 100,000 new seeds of the simulator, which takes hours. After an interruption, the same build continues where it was.
SEED_CHUNKS := 100
.PHONY: soak-seeds
soak: soak-seeds
soak-seeds: setup
	cargo build --release --locked -p logmesh-sim
	@bash sim/soak.sh $(TARGET)/release/logmesh-sim $(TARGET)/tmp/seeds $(SEED_CHUNKS) 1000

.PHONY: previous soak-upgrade record-release

# The commits of all releases.
RELEASES := d39dcb6 d5ca4a2

# Builds the old releases. Takes minutes, but only once.
previous: setup
	@for release in $(RELEASES); do bash tests/previous.sh $$release || exit; done

# Upgrades a running mesh from each release, and tests the recorder of releases.
soak: soak-upgrade
soak-upgrade: setup-tests previous
	cargo test --workspace --test e2e -- --ignored upgrade:: releases:: changes::

# Stores the data, the answers and the interface of a release in tests/releases/, where `make test` checks them.
record-release: setup-tests
	LOGMESH_TEST_RELEASE=$(or $(RELEASE),$(error name the commit, as in RELEASE=d5ca4a2)) \
		cargo test --workspace --test e2e record_a_release -- --ignored --nocapture

# Runs all tests. The simulator's planted bugs are tested in a separate build, so that no node binary contains them.
# It selects the whole workspace to reuse the dependencies, but compiles only the protocol and the simulator.
# It runs in the time in which the other tests wait. The pause lets those take Cargo's lock first.
.PHONY: build-tests
build-tests: setup-tests
	cargo test --workspace --no-run

test: build-tests
	{ sleep 20; nice -n 19 cargo test --workspace --features logmesh-sim/planted --test planted; } & planted=$$!; \
		cargo test --workspace --no-fail-fast; status=$$?; wait $$planted && exit $$status
	python3 -B -m unittest discover --start-directory $(PEERS)
	$(MAKE) test-models BINARY="$(TESTED)"

# The size of each kind of log in GB, and the number of nodes.
GB := 1
NODES := 1
# Selects the measurements. `peers` compares one node with other systems, and `peers flat otlp` does so for these kinds of
# logs; see node/benches/peers/main.py, which also gets ARGS. For all other values, see node/benches/node.rs.
BENCH := $(if $(filter 1,$(NODES)),peers,summary)
# The binary of VictoriaLogs. Without it, ClickHouse is the only peer.
VICTORIALOGS ?=

PEERS := node/benches/peers
PEERS_PYTHON := $(TARGET)/tmp/peers-python

$(PEERS_PYTHON)/installed: $(PEERS)/requirements.txt
	@bash deploy/setup.sh bench
	python3 -m venv --clear $(PEERS_PYTHON)
	$(PEERS_PYTHON)/bin/pip install --quiet --no-compile --no-deps --disable-pip-version-check --requirement $<
	cp $< $@

# BINARY selects another build for the nodes. For the detailed benchmarks of all crates, run
# `cargo bench --workspace --benches`.
ifeq ($(firstword $(BENCH)),peers)
bench: $(PEERS_PYTHON)/installed $(if $(BINARY),,release)
	@$(PEERS_PYTHON)/bin/python -B $(PEERS)/main.py --logmesh "$(or $(BINARY),$(TARGET)/release/logmesh)" --gb $(GB) \
		$(if $(VICTORIALOGS),--victorialogs "$(VICTORIALOGS)") --directory $(TARGET)/tmp $(ARGS) $(wordlist 2,99,$(BENCH))
else
bench: setup
	$(if $(BINARY),LOGMESH_TEST_BINARY=$(abspath $(BINARY))) \
		LOGMESH_BENCH_BYTES=$$(awk 'BEGIN { printf "%.0f", $(GB) * 1e9 }') LOGMESH_BENCH_NODES=$(NODES) \
		cargo bench --workspace --bench node -- '$(BENCH)'
endif

# The long end-to-end tests measure, so they use the release profile.
E2E := cargo test --release --workspace --test e2e

.PHONY: bench-fleet
bench-fleet: setup-tests
	$(if $(BINARY),LOGMESH_TEST_BINARY=$(abspath $(BINARY)) cargo test --workspace --test e2e,$(E2E)) fleet:: -- --ignored --nocapture

# Ten nodes with a month of few logs, against the same logs within one hour.
.PHONY: bench-quiet
bench-quiet: setup
	$(if $(BINARY),LOGMESH_TEST_BINARY=$(abspath $(BINARY)) cargo test --workspace --test e2e,$(E2E)) quiet:: -- --ignored --nocapture

# The requests and the memory of the archive at 10 MB/s. ARCHIVE_MB sets the size; the default is 1000.
.PHONY: bench-archive
soak: bench-archive
bench-archive: setup-tests
	$(if $(BINARY),LOGMESH_TEST_BINARY=$(abspath $(BINARY)) cargo test --workspace --test e2e,$(E2E)) \
		archive::writing::bench:: -- --ignored --nocapture

# Searches GB gigabytes of lines that only the archive has, with three nodes.
.PHONY: bench-archive-reading
bench-archive-reading: setup
	LOGMESH_BENCH_BYTES=$$(awk 'BEGIN { printf "%.0f", $(GB) * 1e9 }') \
		$(if $(BINARY),LOGMESH_TEST_BINARY=$(abspath $(BINARY)) cargo test --workspace --test e2e,$(E2E)) \
		archive::reading::bench:: -- --ignored --nocapture

# A thousand alerting rules on three nodes that store 10 MB/s.
.PHONY: bench-rules
soak: bench-rules
bench-rules: setup-tests
	$(E2E) alerts::load:: -- --ignored --nocapture

bench-page: setup-tests
	$(E2E) page:: -- --ignored --nocapture

soak: setup-tests
	$(E2E) tls:: -- --ignored --nocapture
	$(E2E) archive::writing::faults:: -- --ignored
	PROPTEST_CASES=50000 cargo test --workspace --lib queries_over_plain_lines
	$(E2E) tokens:: -- --ignored --nocapture
	$(E2E) tenants:: -- --ignored --nocapture
	$(E2E) neighbours:: -- --ignored --nocapture
	$(E2E) retention:: -- --ignored
	$(E2E) groups:: -- --ignored --nocapture
	LOGMESH_TEST_ROTATION_SECONDS=300 $(E2E) collect:: -- --include-ignored --nocapture
	PROPTEST_CASES=20000 cargo test --workspace --lib rotations_and_kills
	$(E2E) senders:: -- --ignored --nocapture
	LOGMESH_TEST_IDENTITY_CASES=300 $(E2E) identity::
	LOGMESH_BENCH_LIVE_SECONDS=600 $(MAKE) bench-page

# The features of the tests let the documentation reuse the dependencies that clippy has checked.
DOC := RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --features tokio/test-util,logmesh-store/damage

lint: setup
	cargo fmt --all --check
	cargo clippy --workspace --all-targets -- -D warnings
	$(DOC) --document-private-items
	$(DOC) --bin logmesh

# ShellCheck, Ruff, mypy, ESLint and tsc, for all files that .ci/lint/exempt.txt does not list.
lint-scripts:
	@bash deploy/setup.sh lint
	bash .ci/lint/run.sh
	bash tests/lint.sh

sim: setup
	cargo run -p logmesh-sim -- $(ARGS)

# The built page is committed, so that `cargo build` does not need Node.js.
NPM := npm --prefix node/web --silent

web:
	@bash deploy/setup.sh web
	$(NPM) ci --ignore-scripts --no-audit --no-fund
	$(NPM) run build

# Fails if the committed page differs from its source.
web-check:
	@bash deploy/setup.sh web
	$(NPM) ci --ignore-scripts --no-audit --no-fund
	$(NPM) run check
