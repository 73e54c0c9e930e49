# The benchmarks. The Makefile includes this file. For those of all crates, run `cargo bench --workspace --benches`.

## Measure (GB=0.1: fewer logs; BINARY=FILE: measure this binary instead of a release build)

# The size of each kind of log in GB.
GB := 1
BYTES := $$(awk 'BEGIN { printf "%.0f", $(GB) * 1e9 }')
# The binary of VictoriaLogs. Without it, ClickHouse is the only peer.
VICTORIALOGS ?=
# Another binary of Logmesh, which replaces the peers.
BASELINE :=
# Directories of log files, which replace the generated logs, and a file of questions about them.
LOGS :=
QUESTIONS :=

PEERS := node/benches/peers
PEERS_PYTHON := $(TARGET)/tmp/peers-python
# The arguments that all scripts there take.
SYSTEMS = --logmesh "$(or $(BINARY),$(TARGET)/release/logmesh)" --directory $(TARGET)/tmp \
	$(if $(VICTORIALOGS),--victorialogs "$(VICTORIALOGS)") $(if $(BASELINE),--baseline "$(BASELINE)")

$(PEERS_PYTHON)/installed: $(PEERS)/requirements.txt
	@bash deploy/setup.sh bench
	python3 -m venv --clear $(PEERS_PYTHON)
	$(PEERS_PYTHON)/bin/pip install --quiet --no-compile --no-deps --disable-pip-version-check --requirement $<
	cp $< $@

bench: $(PEERS_PYTHON)/installed $(BUILD_PACKED) ## compare speed and disk usage with ClickHouse (VICTORIALOGS=FILE: and with it; LOGS=DIR QUESTIONS=FILE)
	@$(PEERS_PYTHON)/bin/python -B $(PEERS)/main.py $(SYSTEMS) --gb $(GB) \
		$(addprefix --logs ,$(LOGS)) $(if $(QUESTIONS),--questions "$(QUESTIONS)") $(ARGS)

bench-archive: setup-tests ## requests and memory of the archive at 10 MB/s (ARCHIVE_MB=4000)
	$(E2E) archive::writing::bench:: -- --ignored --nocapture

bench-archive-reading: setup ## searches of three nodes in lines that only the archive has
	LOGMESH_BENCH_BYTES=$(BYTES) $(E2E) archive::reading::bench:: -- --ignored --nocapture

bench-backup: setup-tests ## a backup and a restore, against copying the same bytes
	LOGMESH_TEST_GB=$(or $(GB),1) $(E2E) backup::speed:: -- --ignored --nocapture

bench-cluster: $(PEERS_PYTHON)/installed $(BUILD_PACKED) ## questions about 3,000 pods, busy and for a month (VICTORIALOGS=FILE, BASELINE=FILE, ARGS=--help)
	@mkdir -p $(TARGET)/tmp
	@$(PEERS_PYTHON)/bin/python -B $(PEERS)/pods.py $(SYSTEMS) $(ARGS)

bench-entry: setup-tests ## disk and searches in a mesh of six nodes, one of which receives all logs
	$(E2E) balance:: -- --ignored --nocapture

bench-experiment: setup-tests ## an experiment, against DuckDB on the exported files (UNITS=5000000, of ten lines each)
	LOGMESH_BENCH_UNITS=$(or $(UNITS),5000000) $(E2E) experiments::bench:: -- --ignored --nocapture

bench-quality: setup-tests ## the quality of a model, against DuckDB on the exported files (PREDICTIONS=10000000)
	LOGMESH_BENCH_PREDICTIONS=$(or $(PREDICTIONS),10000000) $(E2E) experiments::bench_quality:: -- --ignored --nocapture

KINDS ?= json
bench-export: setup ## an export of one hour, for each of the KINDS of `logmesh generate`
	LOGMESH_BENCH_GB=$(GB) LOGMESH_BENCH_KINDS='$(KINDS)' $(E2E) export::bench:: -- --ignored --nocapture

bench-apply: setup ## `logmesh apply` with a thousand objects on three nodes
	$(E2E) interface::apply:: -- --ignored --nocapture

bench-fleet: setup-tests ## idle cost, failure detection and queries with 10 and 100 nodes
	$(E2E) fleet:: -- --ignored --nocapture

bench-forwarders: setup-tests ## three members with 10,000 forwarders, and the costs of one forwarder
	$(E2E) -- --ignored --nocapture hosts::bench:: hosts::costs::

bench-incident: $(BUILD_PACKED) ## small pushes, the newest records, bursts, a slow host and refreshes (BASELINE=, VICTORIALOGS=, ARGS=--help)
	@mkdir -p $(TARGET)/tmp
	@python3 -B $(PEERS)/incident.py $(SYSTEMS) $(ARGS)

bench-page: setup-tests ## the page with ten million lines
	$(E2E) page:: -- --ignored --nocapture

bench-questions: $(BUILD_PACKED) ## questions with stages, against LogQL and against each other (VICTORIALOGS=FILE, ARGS=--help)
	@mkdir -p $(TARGET)/tmp
	@python3 -B $(PEERS)/stages.py $(SYSTEMS) $(ARGS)

bench-quiet: setup ## ten nodes with a month of few logs, against the same logs within one hour
	$(E2E) quiet:: -- --ignored --nocapture

bench-rules: setup-tests ## a thousand alerting rules on three nodes that store 10 MB/s
	$(E2E) alerts::load:: -- --ignored --nocapture

figures: setup-tests $(BUILD_PACKED) ## run the benchmarks, and write their results into the manual (VICTORIALOGS=FILE; ARGS=--help)
	@python3 -B tests/make/figures.py "$(or $(BINARY),$(TARGET)/release/logmesh)" $(if $(VICTORIALOGS),--victorialogs "$(VICTORIALOGS)") $(ARGS)
