# The Collector sends files with OTLP over gRPC. Start it with `otelcol-contrib --config opentelemetry-collector.yaml`.
# Tested with version 0.165. Old versions name the components filelog and otlp.
receivers:
  file_log:
    include: [/var/log/*.log]
    resource: { service.name: varlogs }

exporters:
  otlp_grpc:
    endpoint: 127.0.0.1:3100
    # For a node with TLS and tokens, replace insecure by ca_file, and add the header.
    tls: { insecure: true }
    # headers: { authorization: Bearer TOKEN }
    retry_on_failure: { max_elapsed_time: 0s }

service:
  pipelines:
    logs:
      receivers: [file_log]
      exporters: [otlp_grpc]
