# The configuration of Prometheus on 192.0.2.9, with ../../prometheus/alerts.yml beside it.
rule_files: [alerts.yml]

scrape_configs:
  - job_name: weir
    scrape_interval: 15s
    scheme: https
    tls_config: { ca_file: /etc/prometheus/weir-ca.pem }
    authorization: { credentials_file: /etc/prometheus/weir.token }
    static_configs:
      # Alerts and the dashboard tell fleets apart by this label.
      - labels: { fleet: edge }
        targets: ["192.0.2.21:9600", "192.0.2.22:9600", "192.0.2.23:9600", "192.0.2.24:9600", "192.0.2.25:9600"]
