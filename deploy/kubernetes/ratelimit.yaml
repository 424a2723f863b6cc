# Envoy's rate limit service, on three servers that share their counters:
#
#   kubectl create secret generic weir-peers --from-literal=secret="$(openssl rand -hex 32)"
#   kubectl apply -f ratelimit.yaml
#
# Give Envoy a STRICT_DNS cluster for `ratelimit:8081`, with HTTP/2 and a gRPC health check of the service
# `ratelimit` every second.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ratelimit
data:
  edge.yaml: |
    domain: edge
    descriptors:
    - key: remote_address
      rate_limit: {unit: minute, requests_per_unit: 600}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ratelimit
spec:
  replicas: 3
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app.kubernetes.io/name: weir-ratelimit }
  template:
    metadata:
      labels: { app.kubernetes.io/name: weir-ratelimit }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "9090" }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: weir-ratelimit }
      containers:
        - name: ratelimit
          image: weir-ratelimit:0.1.0
          env:
            - { name: RUNTIME_ROOT, value: "/data" }
            - { name: RUNTIME_SUBDIRECTORY, value: "ratelimit" }
            - { name: RUNTIME_WATCH_ROOT, value: "false" }
            - { name: HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED, value: "true" }
            - { name: USE_STATSD, value: "false" }
            - { name: USE_PROMETHEUS, value: "true" }
            - { name: WEIR_PEERS, value: "weir-peers:7947" }
            # Longer than Envoy needs to drop a server.
            - { name: WEIR_STOP_DELAY, value: "10s" }
            - name: WEIR_PEERS_SECRET
              valueFrom:
                secretKeyRef: { name: weir-peers, key: secret, optional: true }
          ports:
            - { name: http, containerPort: 8080 }
            - { name: grpc, containerPort: 8081 }
            - { name: metrics, containerPort: 9090 }
            - { name: peers, containerPort: 7947 }
          readinessProbe:
            httpGet: { path: /healthcheck, port: http }
            periodSeconds: 2
          livenessProbe:
            # The empty service name does not depend on the limits.
            grpc: { port: 8081 }
          resources:
            # No limit on CPU: a throttled server would miss Envoy's 20 ms.
            requests: { cpu: 250m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: limits, mountPath: /data/ratelimit/config, readOnly: true }
      volumes:
        - name: limits
          configMap: { name: ratelimit }
---
# For Envoy, which balances calls over the addresses of all ready servers.
apiVersion: v1
kind: Service
metadata:
  name: ratelimit
spec:
  clusterIP: None
  selector: { app.kubernetes.io/name: weir-ratelimit }
  ports:
    - { name: grpc, port: 8081, appProtocol: grpc }
    - { name: http, port: 8080 }
---
# For the servers, which take over counters before they are ready, and hand them over afterwards.
apiVersion: v1
kind: Service
metadata:
  name: weir-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: weir-ratelimit }
  ports:
    - { name: peers, port: 7947 }
---
# Every client of port 7947 can change counters.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ratelimit
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: weir-ratelimit }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: http }, { port: grpc }, { port: metrics }]
    - ports: [{ port: peers }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: weir-ratelimit }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ratelimit
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: weir-ratelimit }
