global: {scrape_interval: 1s}
scrape_configs:
  - job_name: tasks
    dockerswarm_sd_configs:
      - host: unix:///var/run/docker.sock
        role: tasks
        port: 8000
        refresh_interval: 1s
        filters: [{name: desired-state, values: [running]}]
    relabel_configs:
      - {source_labels: [__meta_dockerswarm_service_label_prometheus_port], regex: "8000", action: keep}
      - {regex: "__meta_dockerswarm_(service_name|task_slot|task_state|node_hostname|network_name)", action: labelmap}
  - job_name: services
    dockerswarm_sd_configs:
      - {host: "unix:///var/run/docker.sock", role: services, port: 8000, refresh_interval: 1s}
    relabel_configs:
      - {source_labels: [__meta_dockerswarm_service_label_prometheus_port], regex: "8000", action: keep}
      - {regex: "__meta_dockerswarm_(service_name|service_mode|network_name)", action: labelmap}
  # The nodes have no exporter. The test looks only at the addresses and labels of these targets.
  - job_name: nodes
    scrape_interval: 1d
    dockerswarm_sd_configs:
      - {host: "unix:///var/run/docker.sock", role: nodes, port: 9100, refresh_interval: 1s}
    relabel_configs:
      - {regex: "__meta_dockerswarm_(node_hostname|node_role|node_status)", action: labelmap}
