# Prometheus for the three nodes of compose.yml (docker compose --profile monitoring up --build -d). For nodes elsewhere, change
# the targets; the rules and the dashboard need nothing but the job's name.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: minicloud
    # /metrics needs no token. With TLS on the HTTP port: "scheme: https", and tls_config with the ca_file.
    static_configs:
      - targets: ["node1:9001", "node2:9001", "node3:9001"]
