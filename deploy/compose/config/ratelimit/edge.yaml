domain: edge
descriptors:
- key: tenant
  rate_limit: {unit: minute, requests_per_unit: 5}
- key: trial
  shadow_mode: true
  rate_limit: {unit: minute, requests_per_unit: 2}
