scrape_configs:
  - job_name: app
    static_configs:
      - labels: &common { job: a, env: prod, __path__: /srv/a.log }
      - labels: { job: b, <<: *common, __path__: /srv/b.log }
      - labels: { <<: [{ __path__: /srv/c.log }, *common] }
    pipeline_stages:
      - drop: { expression: DEBUG }
      - multiline: { firstline: "^{", max_lines: 10 }
      - regex: { expression: "{(?P<x>.*)}" }
      - drop: { expression: "{}" }
  - job_name: journal
    journal: {}
    relabel_configs:
      - { source_labels: [__journal__systemd_unit], target_label: unit, regex: '(.*)\.service' }
  - job_name: docker
    docker_sd_configs: []
    relabel_configs:
      - { source_labels: [__meta_docker_container_name], target_label: container, regex: "/(.*)" }
      - { source_labels: [__meta_docker_network_ip], target_label: ip }
