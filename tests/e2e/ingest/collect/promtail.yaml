server:
  http_listen_port: 9080
clients:
  - url: http://loki:3100/loki/api/v1/push
    external_labels: { site: north }
scrape_configs:
  - job_name: shop
    static_configs:
      - targets: [localhost]
        labels:
          job: shop
          __path__: ROOT/shop/*.{log,txt}
    pipeline_stages:
      - multiline: { firstline: '^\d{2}/', max_wait_time: 500ms }
      - regex: { expression: '^(?P<time>\S+ \S+) (?P<level>\w+) (?P<user>\w+)' }
      - labels: { level: }
      - structured_metadata: { user: }
      - timestamp: { source: time, format: "02/01/2006 15:04:05,000", location: UTC }
      - match:
          selector: '{level=~"INFO|WARN"}'
          stages:
            - drop: { expression: /health }
            - decolorize:
      - template: { source: level, template: "{{ ToLower .Value }}" }
      - static_labels: { team: "a,b" }
      - metrics: { lines: { type: Counter, config: { match_all: true, action: inc } } }
  - job_name: journal
    journal:
      max_age: 12h
      labels: { job: journal }
    relabel_configs:
      - { source_labels: [__journal__systemd_unit], target_label: unit }
      - { source_labels: [__journal__comm], regex: cron, action: drop }
      - { regex: __journal_(.*), action: labelmap }
