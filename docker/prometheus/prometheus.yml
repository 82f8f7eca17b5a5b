# Scrapes the services of compose.yaml, without TLS.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - /etc/prometheus/rules/*.yaml
scrape_configs:
  - job_name: atoll
    file_sd_configs:
      - files: [/etc/prometheus/targets.yml]
    relabel_configs:
      - source_labels: [__address__]
        regex: "(.+):.+"
        target_label: pod
      - target_label: namespace
        replacement: compose
