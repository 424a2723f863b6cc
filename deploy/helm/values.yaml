# The packet limits file: `--set-file limits=limits.toml`. Every installation, upgrade and rollback applies it.
# With "" the chart applies none, and you run `weir apply`. Pods may be unready until then.
limits: |
  # This placeholder never replaces a file that has limits.
  version = 2

# The requests file, for the gates: `--set-file requests=edge.toml`. The same holds for it.
requests: |
  # This placeholder never replaces a file that has routes.
  version = 2
  route   = []

# The leader removes a host that has been silent for this long, unless `limits` has a `forget_after` of its own.
# A host that reaches no leader for nearly this long drops all packets of its shared limits, so choose more than your
# longest outage. The least is 20s. With "" hosts stay members until `weir remove`.
forgetAfter: 1h

# The fleet's name in ZooKeeper.
fleet: edge

# The name of a Secret whose key `fleet.secret` has the fleet's secret. With "" the chart makes the Secret `weir-fleet`.
existingSecret: ""
# The first round of an upgrade from 0.8.0: nodes, gates and the rate limit service also accept callers without a secret.
insecure: false

# With a regions file, the fleet is the region of that name in a world. All regions need the same `existingSecret`.
regions:
  # `--set-file regions.file=regions.toml`. Only the source's release applies its later versions, `limits` and `requests`.
  file: ""
  # The prefixes of the other regions' hosts and load balancers. No limit or ban applies to their traffic on port 7946.
  from: []
  # The Service `weir-region`, a load balancer for port 7946 that admits only those prefixes.
  service:
    enabled: false
    annotations: {}

image:
  repository: weir
  # The default is the chart's version.
  tag: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# These select the fleet's hosts among the cluster's nodes.
nodeSelector: {}
tolerations: []

# These apply to the pod of each host, which has its node and its gate.
podAnnotations: {}
priorityClassName: system-node-critical
extraVolumes: []

# With true, ports 9600 and 9601 serve health checks and metrics on all addresses of a host, to everyone.
exposeMonitoring: false

console:
  # The name of a Secret whose key `token` opens the console, with at least 16 bytes. With "" the chart makes the Secret `weir-console`.
  existingSecret: ""

node:
  # A list of names, or `default-route` for the interfaces of each host's default routes, whatever their names are.
  # With [] the fleet limits only requests, and loads no kernel program: `--set-json 'node.interfaces=[]'`.
  interfaces: [eth0]
  # With auto, each interface gets native XDP where that works, and the tc hook otherwise. The others are native, tc and generic.
  xdpMode: auto
  # Takes each host's zone from the label topology.kubernetes.io/zone, with a ClusterRole that may get nodes.
  zoneFromLabel: false
  # This traffic passes before any limit. It must include all by which the host is managed, such as SSH, the API server,
  # etcd, the kubelet and the CNI, besides ZooKeeper and Weir itself. ZooKeeper's pods respond from the pods' network.
  management:
    - ports: [22, 2181, 2379, 2380, 6443, 7946, 7947, 9600, 9601, 10250]
      from: [10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]
  # Further tables of the node file, such as [timing], [grpc.tls], or [xdp] with `chain`, `chain_frags` and `inside`.
  extraConfig: ""
  extraVolumeMounts: []
  resources:
    # The daemon uses far less CPU, but this is also its weight on a busy host, where late ticks cost budget and requests.
    requests: { cpu: 250m, memory: 64Mi }
    # The kernel charges BPF maps to the pod: about 60 MiB, and 2 MiB for each CPU that is online, or up to 4 MiB if the
    # host can have more CPUs. An upgrade may hold them twice. With too little the daemon says what it needs, and ends.
    limits: { memory: 512Mi }

gate:
  # Remove strict request limits before you turn the gates off, or `weir status` reports that they cannot be counted.
  enabled: true
  # The port for HTTP on each host. The gate has no privileges, so it is 1024 or higher.
  # Weir itself uses 7946, 7947, 9600 and 9601, and with `api` also 9602 and 9603.
  port: 8080
  # The name of a Secret of the type kubernetes.io/tls. With it, the gate serves HTTPS on `httpsPort` too.
  tlsSecret: ""
  httpsPort: 8443
  # Redirects HTTP to HTTPS on `redirectPort`. That is 443 at the Service; write `httpsPort` there if clients connect to the hosts.
  redirect: false
  redirectPort: 443
  # The name of a Secret with a key for each {secret:NAME} of the requests file.
  headersSecret: ""
  # Decisions for applications, on ports 9603 (Redis) and 9602 (HTTP) of each host and of the Service `weir-api`.
  api:
    enabled: false
    # The name of a Secret whose key `token` callers must send. With "" the chart makes the Secret `weir-api`.
    existingSecret: ""
    # With Local, a pod reaches only the gate of its own node. With Cluster, it stays with one gate on any node.
    trafficPolicy: Local
  # A stopping gate serves for this long. Keep it above the time that your load balancer needs to drop a host.
  stopDelaySeconds: 10
  # Proxies with these prefixes may state the client's address.
  trustedProxies: []
  # Headers that pass only from these proxies, such as x-forwarded-user.
  trustedHeaders: []
  # Proxies with these prefixes may ask /weir/authorize.
  forwardAuth: []
  # These two bound the memory of connections, for example as 5000 and "128 MB". With 0 and "" the gate's defaults apply,
  # which allow 1.2 GB. Lower them if you set a limit of memory in `resources`.
  maxConnections: 0
  maxBuffered: ""
  # Further tables of the gate file, such as [log] or [peers.tls].
  extraConfig: ""
  extraVolumeMounts: []
  # The Service `weir-gate`, with the ports 80 and 443.
  service:
    type: ClusterIP
    annotations: {}
  resources:
    requests: { cpu: 250m, memory: 128Mi }

# Envoy's rate limit service.
ratelimit:
  enabled: true
  replicas: 3
  image:
    repository: weir-ratelimit
    tag: ""
  # Its descriptor files, by name: `--set-file 'ratelimit.files.edge\.yaml=edge.yaml'`.
  files: {}
  # Further variables, such as SHADOW_MODE: "true".
  env: {}
  # The name of a Secret whose key `secret` seeds the hash of keys, and protects the links between the servers.
  # With "" the chart makes one.
  existingSecret: ""
  # The pods that may call the service, as the `from` of a NetworkPolicy. With [] none may. For example:
  #   - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: istio-system } }
  #     podSelector: { matchLabels: { istio: ingressgateway } }
  clients: []
  # The pods that may read its metrics, in the same form.
  monitoring: []
  # With volumes, counters survive a stop of all servers, which are then a StatefulSet instead of a Deployment.
  # With auto, a new installation gets them, and a running one stays as it is. A tool that only renders the chart needs
  # true or false. The README says how to add volumes to a running installation. Size and class cannot be changed later.
  persistence:
    enabled: auto
    size: 1Gi
    storageClass: ""
  resources:
    # It has no limit on CPU, since a throttled server would miss Envoy's 20 ms.
    requests: { cpu: 250m, memory: 128Mi }
    limits: { memory: 512Mi }

zookeeper:
  # With true, the chart runs three servers. With false, `servers` names yours: [zk-1.example.net:2181, …].
  enabled: true
  servers: []
  # The name of a Secret whose key `password` protects the fleet's znodes. With "" the chart makes one.
  existingSecret: ""
  image:
    repository: weir-zookeeper
    tag: "3.9"
  # Without volumes, a new pod copies its data from the other two. Choose before you install, since it cannot be changed.
  # With auto, a new installation gets volumes, as for the rate limit service.
  persistence:
    enabled: auto
    size: 2Gi
    storageClass: ""
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 1Gi }
