# The manifest for the Collector's official builder. It has only the components that the example uses.
dist:
  name: otelcol
  output_path: .
receivers:
  - gomod: github.com/open-telemetry/opentelemetry-collector-contrib/receiver/filelogreceiver v0.165.0
exporters:
  - gomod: go.opentelemetry.io/collector/exporter/otlpexporter v0.165.0
