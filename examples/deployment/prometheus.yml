# /etc/prometheus/prometheus.yml. The rules and the dashboard treat each job as one cluster.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: quorumlite-app
    static_configs:
      - targets: ["10.0.0.1:7080", "10.0.0.2:7080", "10.0.0.3:7080"]
