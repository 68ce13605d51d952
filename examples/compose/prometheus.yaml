global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: clusterlink
    static_configs:
      - targets: ["localhost:7172"]
  # It runs only with switchover.yaml.
  - job_name: clusterlink-gateways
    static_configs:
      - targets: ["localhost:9191"]
