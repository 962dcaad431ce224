# Prometheus's configuration for a Warden cluster. It expects the other files of this folder in
# warden/ beside it, and an operator's exported key in warden/key/. The manual's page
# operate/monitoring.md has the steps.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

alerting:
  alertmanagers:
    # - static_configs: [{targets: ["localhost:9093"]}]

rule_files:
  - warden/settings.yml
  - warden/alerts.yml

scrape_configs:
  # The health of each daemon, without names. This page answers while a manager is locked, too.
  - job_name: warden-daemons
    file_sd_configs:
      - files: [warden/daemons.yml]

  # Services, tasks and secrets by name, in the zones that the key's operator may view.
  - job_name: warden-names
    scheme: https
    tls_config:
      ca_file: warden/key/ca.pem
      cert_file: warden/key/cert.pem
      key_file: warden/key/key.pem
    file_sd_configs:
      - files: [warden/managers.yml]
    relabel_configs:
      - {source_labels: [shard], target_label: __param_shard}
