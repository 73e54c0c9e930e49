# The tests that take too long for `make test-all`, need further programs, or draw new seeds. The Makefile includes this file.

## Soak

# Each target in this file whose name begins with `soak-`, and the benchmarks that fail if they miss their target.
SOAKS := $(shell sed -n 's/^\(soak-[a-z0-9-]*\):.*/\1/p' tests/make/soak.mk) bench-archive bench-backup bench-entry bench-rules

soak: $(SOAKS) ## run all of this group and four benchmarks, which takes hours

soak-aged: setup ## upgrade, restart, heal, erase and restore a mesh with a month of data (tests/e2e/mesh/aged.rs lists its variables)
	$(E2E) aged:: -- --ignored --nocapture

soak-alerts: setup-tests ## kill nodes 20 times while Alertmanager and Prometheus receive alerts and samples
	LOGMESH_TEST_ALERT_KILLS=20 $(E2E) alerts::kills:: -- --nocapture

soak-archive: setup-tests ## upload to a bucket that fails in all ways
	$(E2E) archive::writing::faults:: -- --ignored

soak-collect: setup-tests ## collect under long rotation, from Docker and from Kubernetes (needs root)
	LOGMESH_TEST_ROTATION_SECONDS=300 $(E2E) collect:: -- --include-ignored --nocapture
	PROPTEST_CASES=20000 cargo test --workspace --lib rotations_and_kills

soak-examples: $(if $(BINARY),,build) ## run the examples for Docker's log drivers and the OpenTelemetry Collector (needs root)
	@bash deploy/setup.sh example-tests
	for test in docker collector; do bash tests/packages/$$test.sh "$(or $(BINARY),$(LOGMESH))" || exit; done

STATISTICS := $(TARGET)/tmp/statistics
soak-experiment: setup-tests ## check the tables for experiments against SciPy and statsmodels, and print simulated verdicts
	python3 -m venv $(STATISTICS)
	$(STATISTICS)/bin/pip install --quiet --no-compile numpy==2.6.0 scipy==1.18.1 statsmodels==0.15.0
	$(STATISTICS)/bin/python -B node/search/experiment/tests/reference.py node/search/experiment/tests/reference.jsonl
	cargo test -p logmesh-experiment --lib -- --nocapture

soak-quality: setup-tests ## check the reference for the quality of models against scikit-learn and Fairlearn
	python3 -m venv $(STATISTICS)
	$(STATISTICS)/bin/pip install --quiet --no-compile numpy==2.6.0 scikit-learn==1.10.0 fairlearn==0.16.0
	$(STATISTICS)/bin/python -B tests/e2e/analysis/quality/reference.py | diff - tests/e2e/analysis/quality/reference.jsonl

soak-export: setup-tests ## read an export with Spark and ClickHouse from PyPI (needs Java 25)
	@bash deploy/setup.sh spark
	$(E2E_DEBUG) export::engines:: -- --ignored

soak-fleet: setup-tests ## replace hosts under load (needs root; LOGMESH_FLEET_NODES=50, LOGMESH_FLEET_MINUTES=20)
	$(E2E) churn:: -- --ignored --nocapture

soak-formats: setup-tests ## run the real programs of deploy/manual/reference/formats.md (needs root, Go 1.27, Java 25 and Maven 3.10)
	@bash deploy/setup.sh format-tests
	$(E2E_DEBUG) formats:: -- --ignored

soak-groups: setup-tests ## aggregate five million groups within the memory limit
	$(E2E) groups:: -- --ignored --nocapture

soak-identity: setup-tests ## check 300 random sequences of pushes over all protocols
	LOGMESH_TEST_IDENTITY_CASES=300 $(E2E) identity::

soak-kubernetes: $(BUILD_TESTED) ## run the chart and the manifests on a real cluster (needs root and micromamba; ARGS=--help)
	@bash deploy/setup.sh kubernetes-tests
	python3 -B tests/cluster/soak.py "$(TESTED)" $(ARGS)

soak-neighbours: setup-tests ## overload a node, and check its memory
	$(E2E) neighbours:: -- --ignored --nocapture

soak-openapi: setup-tests ## send generated requests to the routes of the OpenAPI description, with schemathesis
	$(E2E_DEBUG) openapi:: -- --ignored --nocapture

soak-operator: setup-tests $(BUILD_TESTED) ## play an operator with 100 new seeds (needs root; ARGS=--help)
	python3 -B tests/operator/run.py "$(TESTED)" --seeds 100 $(ARGS)

soak-packages: $(if $(BINARY),,build) ## install and run the packages (needs root)
	@bash deploy/setup.sh package-tests
	for test in files debian compose; do bash tests/packages/$$test.sh "$(or $(BINARY),$(LOGMESH))" || exit; done

soak-page: setup-tests ## take random steps on the page with 20 new seeds, and measure it for 10 minutes
	LOGMESH_TEST_PAGE_SEED=$$(date +%s) LOGMESH_TEST_PAGE_WALKS=20 $(E2E_DEBUG) after_each_random_step -- --nocapture
	LOGMESH_BENCH_LIVE_SECONDS=600 $(MAKE) bench-page

# The planted bugs get a separate build, so that no node binary contains them. It selects the whole workspace to reuse the
# dependencies, but compiles only the protocol and the simulator.
soak-planted: setup ## check that the simulator finds each planted bug
	cargo test --workspace --features logmesh-sim/planted --test planted

soak-queries: setup-tests ## run millions of random queries
	PROPTEST_CASES=50000 cargo test --workspace --lib queries_over_plain_lines

# Seeds from 10000000000000 on have all kinds of faults. The other tests draw their own seeds, unless .ci/run sets them.
soak-random: test-all ## run all tests, and 300 simulations with new seeds beside 200 with fixed ones
	cargo test --workspace --test seeds two_hundred_random_simulations -- --ignored
	$(TARGET)/debug/logmesh-sim fuzz --seeds 300 --from $$((10003000000000 + $$(date +%s) * 300))

soak-ranking: example-ranking ## run the example at its full size

soak-retention: setup-tests ## evict hours while a node is away
	$(E2E) retention:: -- --ignored

SEAWEEDFS := $(TARGET)/tmp/seaweedfs
soak-s3: setup-tests $(SEAWEEDFS)/bin/weed ## run the tests that use S3 against SeaweedFS from conda-forge (needs micromamba)
	LOGMESH_TEST_S3=seaweedfs $(E2E_DEBUG) -- buckets:: backup:: archive:: export:: erasure::

$(SEAWEEDFS)/bin/weed:
	@command -v micromamba >/dev/null || { echo "Install micromamba, which installs SeaweedFS, then run make again." >&2; exit 1; }
	micromamba create --quiet --yes --prefix $(abspath $(SEAWEEDFS)) --override-channels --channel conda-forge seaweedfs=4.18

soak-scenarios: setup ## simulate a thousand nodes that join
	cargo test --workspace --test scenarios a_thousand_nodes_join -- --ignored

# After an interruption, the same build continues where it was.
SEED_CHUNKS := 100
soak-seeds: setup ## simulate 100,000 new seeds, which takes hours (SEED_CHUNKS=100, of 1,000 seeds each)
	cargo build --release --locked -p logmesh-sim
	@bash sim/soak.sh $(TARGET)/release/logmesh-sim $(TARGET)/tmp/seeds $(SEED_CHUNKS) 1000

soak-senders: setup-tests ## kill nodes 20 times while real senders push
	$(E2E) senders:: -- --ignored --nocapture

soak-llms: setup-tests ## run the official instrumentation for OpenAI's client against a mock
	$(E2E) llms:: -- --ignored --nocapture

soak-tenants: setup-tests ## measure what a quiet tenant keeps next to a loud one
	$(E2E) tenants:: -- --ignored --nocapture

soak-tls: setup-tests ## wait for the limits on slow clients, and measure the cost of TLS
	$(E2E) tls:: -- --ignored --nocapture

soak-tokens: setup-tests ## measure whether the time of a check reveals a token
	$(E2E) tokens:: -- --ignored --nocapture

soak-training: $(BUILD_TESTED) ## build one training set with DuckDB, Spark and Feast (needs Java 25)
	@bash deploy/setup.sh spark
	python=$$(bash deploy/examples/python-environment.sh training-set) && \
		"$$python" -B tests/models/training_sets.py "$(TESTED)" duckdb spark feast

soak-upgrade: setup-tests previous ## upgrade a running mesh from the previous release, and test the recorder of releases
	$(E2E_DEBUG) -- --ignored upgrade:: releases:: forwarders::

## Earlier releases

# The commits of the previous release, and of the one before it, which is refused.
RELEASES := e9e14750 be52001

previous: setup ## build them, which takes minutes, but only once
	@for release in $(RELEASES); do bash tests/make/previous.sh $$release || exit; done

record-release: setup-tests ## store the data, answers and interface of RELEASE=COMMIT in tests/releases/, for `make test`
	LOGMESH_TEST_RELEASE=$(or $(RELEASE),$(error name the commit, as in RELEASE=e9e14750)) \
		$(E2E_DEBUG) record_a_release -- --ignored --nocapture
