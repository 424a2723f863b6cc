# An Envoy in Kubernetes that limits each client address with the servers of ../kubernetes/ratelimit.yaml.
# Replace the address of the cluster `site` with a web server of yours.
admin:
  address: {socket_address: {address: 127.0.0.1, port_value: 9901}}
static_resources:
  clusters:
  - name: ratelimit
    type: STRICT_DNS
    connect_timeout: 1s
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: {http2_protocol_options: {}}
    health_checks:
    - grpc_health_check: {service_name: ratelimit}
      interval: 1s
      no_traffic_interval: 1s
      timeout: 1s
      unhealthy_threshold: 2
      healthy_threshold: 1
    common_lb_config: {healthy_panic_threshold: {value: 0}, update_merge_window: 0s}
    load_assignment:
      cluster_name: ratelimit
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: ratelimit.default.svc.cluster.local, port_value: 8081}}}
  - name: site
    type: STRICT_DNS
    load_assignment:
      cluster_name: site
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: 192.0.2.1, port_value: 9000}}}
  listeners:
  - address: {socket_address: {address: 0.0.0.0, port_value: 10000}}
    filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: edge
          use_remote_address: true
          # This is the number of your proxies before Envoy that add to X-Forwarded-For.
          xff_num_trusted_hops: 0
          http_filters:
          - name: envoy.filters.http.ratelimit
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
              domain: edge
              timeout: 0.1s
              failure_mode_deny: false
              enable_x_ratelimit_headers: DRAFT_VERSION_03
              rate_limit_service:
                transport_api_version: V3
                grpc_service: {envoy_grpc: {cluster_name: ratelimit}}
          - name: envoy.filters.http.router
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
          route_config:
            virtual_hosts:
            - name: site
              domains: ["*"]
              routes:
              - {match: {prefix: /}, route: {cluster: site}}
              rate_limits:
              - actions: [{remote_address: {}}]
