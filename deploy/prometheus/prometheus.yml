# For deploy/compose. A fleet of your own needs the `rule_files` and jobs like these, with the same names.
global:
  scrape_interval: 1s
  evaluation_interval: 1s

rule_files: [alerts.yml]

# Alerts and the dashboard tell fleets apart by the label `fleet`, which hosts do not say of themselves: one `targets` with a
# label of its own for each fleet, and for each lone host.
scrape_configs:
  - job_name: weir
    static_configs:
      - targets: ["198.19.53.21:9600"]
        labels: { fleet: compose, host: node1 }
      - targets: ["198.19.53.22:9600"]
        labels: { fleet: compose, host: node2 }
      - targets: ["198.19.53.23:9600"]
        labels: { fleet: compose, host: node3 }
  - job_name: weir-gate
    static_configs:
      - targets: ["198.19.53.21:9601"]
        labels: { fleet: compose, host: node1 }
      - targets: ["198.19.53.22:9601"]
        labels: { fleet: compose, host: node2 }
      - targets: ["198.19.53.23:9601"]
        labels: { fleet: compose, host: node3 }
  - job_name: ratelimit
    static_configs:
      - targets: ["198.19.53.51:9090"]
        labels: { host: ratelimit1 }
      - targets: ["198.19.53.52:9090"]
        labels: { host: ratelimit2 }
