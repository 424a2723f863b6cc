# The values from which `cargo xtask manifests` generates deploy/kubernetes.
existingSecret: weir-fleet
console:
  existingSecret: weir-console
nodeSelector:
  weir.io/edge: "true"
tolerations:
  - operator: Exists
node:
  management:
    - ports: [22, 6443, 7946, 7947, 10250]
      from: [192.0.2.0/24, "2001:db8::/64"]
    - ports: [2181]
      from: [10.244.0.0/16, "fd00:10:244::/56"]
ratelimit:
  existingSecret: weir-peers
  clients:
    - podSelector: { matchLabels: { weir.io/ratelimit-client: "true" } }
    - namespaceSelector: { matchLabels: { weir.io/ratelimit-client: "true" } }
  monitoring:
    - podSelector: { matchLabels: { weir.io/monitoring: "true" } }
    - namespaceSelector: { matchLabels: { weir.io/monitoring: "true" } }
  files:
    edge.yaml: |
      domain: edge
      descriptors:
      - key: remote_address
        rate_limit: {unit: minute, requests_per_unit: 600}
zookeeper:
  existingSecret: zookeeper
