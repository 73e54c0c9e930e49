# Run `make` to list the commands. The demo and the tests share one build. Packages and measurements use the release profile.
# The list shows the text after the two hashes of each target, and makes a heading of each line that begins with them.

# Use ccache if it is installed, and find cargo even if it is not on the PATH.
export PATH := /usr/lib/ccache:$(PATH):$(HOME)/.cargo/bin

TARGET := $(if $(CARGO_TARGET_DIR),$(CARGO_TARGET_DIR),target)
LOGMESH := $(TARGET)/debug/logmesh
# The binary to pack, test or measure instead of a new build.
BINARY :=
# The binary for the tests that are scripts.
TESTED := $(or $(BINARY),$(LOGMESH_TEST_BINARY),$(LOGMESH))
BUILD_TESTED := $(if $(BINARY)$(LOGMESH_TEST_BINARY),,build)
# The messages of Cargo that name the test binaries.
BUILT_TESTS := $(TARGET)/tmp/tests.json
BUILT_E2E := $(TARGET)/tmp/e2e.json

.DEFAULT_GOAL := help

## Every day

demo: build ## start three nodes, send logs, kill one, query, repair (DEMO_ONCE=1: stop at the end)
	@LOGMESH=$(abspath $(LOGMESH)) bash deploy/demo/run.sh

# Selecting a test gives the dependencies the same features as in `make test`, so that they are compiled only once.
# tests/harness/binary.rs runs the same command.
build: setup ## build target/debug/logmesh
	cargo build --workspace --bin logmesh --test tidy

test: build-tests ## run the unit tests and the main end-to-end tests, in minutes and without root
	@bash tests/make/run.sh first both $(BUILT_TESTS) "$(TESTED)"

test-all: setup-tests build-tests ## run all tests, with browsers, real senders and namespaces (installs packages; needs root)
	@bash tests/make/run.sh all both $(BUILT_TESTS) "$(TESTED)"

e2e: setup ## build the node, and run the end-to-end tests whose names contain TEST (ARGS=--nocapture)
	$(E2E_DEBUG) -- $(or $(TEST),$(error name a test or a module, as in TEST=reads::)) $(ARGS)

tidy: setup ## check the structure of the code, and all documents
	cargo test --workspace --test tidy

# The features of the tests let the documentation reuse the dependencies that clippy has checked.
DOC := RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --features tokio/test-util,logmesh-store/damage

lint: lint-code ## check formatting, clippy and documentation
	$(DOC) --document-private-items
	$(DOC) --bin logmesh

lint-scripts: ## run ShellCheck, Ruff, mypy, ESLint and tsc on the files that .ci/lint/exempt.txt does not list
	@bash deploy/setup.sh lint
	bash .ci/lint/run.sh
	bash tests/make/lint.sh

# The built page is committed, so that `cargo build` does not need Node.js.
NPM := npm --prefix node/web --silent

web: ## rebuild the page after a change in node/web/src (needs Node.js)
	@bash deploy/setup.sh web
	$(NPM) ci --ignore-scripts --no-audit --no-fund
	$(NPM) run build

sim: setup ## run the simulator (ARGS=--help lists its commands)
	cargo run -p logmesh-sim -- $(ARGS)

release: setup ## build target/release/logmesh
	cargo build --release --locked -p logmesh

help: ## list these commands
	@awk -F ':.* ## ' '/^## / { print gap substr($$0, 4); gap = "\n" } \
		/^[a-z][a-z0-9-]*:.* ## / { printf "  make %-22s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

## Prepare and try

example-ranking: $(BUILD_TESTED) ## train a model on its logs, roll it out, and roll a bad version back (ARGS=--short)
	bash deploy/examples/ranking/run.sh --logmesh "$(TESTED)" $(ARGS)

setup: ## install missing build tools (Debian and Ubuntu)
	@bash deploy/setup.sh

## Pack (BINARY=FILE: pack this binary instead of a release build; OUT=DIRECTORY: instead of target/dist)

OUT := $(TARGET)/dist
BUILD_PACKED := $(if $(BINARY),,release)
# Packages use Debian's C++ library, which is too old for the code of a newer compiler.
ifneq ($(filter deb dist image soak soak-kubernetes soak-packages,$(MAKECMDGOALS)),)
ifneq ($(filter-out $(shell c++ -dumpversion 2>/dev/null),$(shell /usr/bin/c++ -dumpversion 2>/dev/null)),)
export CXX := /usr/bin/c++
endif
endif
define PACK
@bash deploy/setup.sh $@
@bash deploy/package/build.sh $@ "$(or $(BINARY),$(TARGET)/release/logmesh)" "$(OUT)"
endef

deb: $(BUILD_PACKED) ## build the Debian package
	$(PACK)

dist: $(BUILD_PACKED) ## build the archive with completions and manual pages
	$(PACK)

image: $(BUILD_PACKED) ## build the container image (IMAGE=NAME:TAG, ENGINE=docker or podman)
	$(PACK)

## Further checks, and parts of those above (.ci/run does all of this)

setup-tests: ## install the programs that test-all uses
	@bash deploy/setup.sh tests

lint-code: setup ## check only formatting and clippy
	cargo fmt --all --check
	cargo clippy --workspace --all-targets -- -D warnings

build-tests: setup ## compile the programs and all tests
	@mkdir -p $(TARGET)/tmp
	cargo build --workspace --bins --tests --examples --message-format json-render-diagnostics >$(BUILT_TESTS)

build-e2e: setup ## compile the programs, and only the end-to-end tests
	@mkdir -p $(TARGET)/tmp
	cargo build --workspace --bins --test e2e --examples --message-format json-render-diagnostics >$(BUILT_E2E)

test-nodes: setup-tests build-e2e ## run only the tests of whole nodes that test-all adds to test
	@bash tests/make/run.sh second nodes $(BUILT_E2E) "$(TESTED)"

test-crates: setup-tests build-tests ## run only the other tests that it adds
	@bash tests/make/run.sh second crates $(BUILT_TESTS) "$(TESTED)"

test-models: $(BUILD_TESTED) ## run only the short forms of soak-training and soak-ranking
	python=$$(bash deploy/examples/python-environment.sh ranking) && \
		"$$python" -B tests/models/training_sets.py "$(TESTED)" duckdb
	bash deploy/examples/ranking/run.sh --logmesh "$(TESTED)" --short

SCHEMAS := $(TARGET)/tmp/kubernetes-validate-1.37.0
lint-kubernetes: $(BUILD_TESTED) ## check the Helm chart and the manifests (needs micromamba, or helm and kubectl)
	@bash deploy/setup.sh kubernetes-lint
	@test -x $(SCHEMAS)/bin/kubernetes-validate || { python3 -m venv $(SCHEMAS) && \
		$(SCHEMAS)/bin/pip install --quiet --no-compile --disable-pip-version-check kubernetes-validate==1.37.0; }
	$(SCHEMAS)/bin/python -B tests/cluster/rendered.py "$(TESTED)"

web-types: $(BUILD_TESTED) ## write the page's types from the routes (ARGS=--check: only compare)
	@bash deploy/setup.sh web
	$(NPM) run types -- "$(abspath $(TESTED))" $(ARGS)

web-check: ## check that the committed page matches its source
	@bash deploy/setup.sh web
	$(NPM) ci --ignore-scripts --no-audit --no-fund
	$(NPM) run check

# The end-to-end tests. Benchmarks and most soaks use the release profile, or BINARY.
E2E_DEBUG := cargo test --workspace --test e2e
E2E := $(if $(BINARY),LOGMESH_TEST_BINARY=$(abspath $(BINARY)) $(E2E_DEBUG),cargo test --release --workspace --test e2e)

include tests/make/bench.mk
include tests/make/soak.mk

.PHONY: $(shell sed -n 's/^\([a-z][a-z0-9-]*\):.*/\1/p' $(MAKEFILE_LIST))
