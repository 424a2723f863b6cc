# The same as weir.yaml, with a gate on port 8080 beside each daemon. Apply one of the two files.
#
# The pods are not ready until a requests file is applied. README.md beside this file has all steps.
apiVersion: v1
kind: Namespace
metadata:
  name: weir
  labels:
    # The daemon shares the host's network and loads a kernel program.
    pod-security.kubernetes.io/enforce: privileged
# `cargo xtask manifests` generates the rest of this file from the chart.
---
# The rights that it takes to run `weir` by `kubectl exec`.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weir-operator
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir-operator
    app.kubernetes.io/part-of: weir
rules:
  - { apiGroups: [""], resources: [pods], verbs: [get, list] }
  - { apiGroups: [""], resources: [pods/exec], verbs: [create] }
  - { apiGroups: [""], resources: [pods/log], verbs: [get] }
  - { apiGroups: [apps], resources: [daemonsets], verbs: [get] }
---
# The cluster's sign-in decides who is in this group.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weir-operators
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir-operators
    app.kubernetes.io/part-of: weir
subjects:
  - { apiGroup: rbac.authorization.k8s.io, kind: Group, name: weir-operators }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-operator }
---
# The daemon asks the API for nothing, and this account may do nothing.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weir-node
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir-node
    app.kubernetes.io/part-of: weir
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: weir-node
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir-node
    app.kubernetes.io/part-of: weir
data:
  gate.toml: |
    [http]
    listen = "[::]:8080"
    [admin]
    listen = "127.0.0.1:9601"
  node.toml: |
    fleet      = "edge"
    interfaces = ["eth0"]
    # Whatever the host is managed by has to be here: the kubelet, the API server, the CNI. ZooKeeper's pods
    # respond from the pods' network (`kubectl cluster-info dump | grep cluster-cidr`).
    management = [
        { ports = [22,6443,7946,7947,10250], from = ["192.0.2.0/24","2001:db8::/64"] },
        { ports = [2181], from = ["10.244.0.0/16","fd00:10:244::/56"] },
    ]
    [zookeeper]
    servers = "zookeeper-0.zookeeper.weir:2181,zookeeper-1.zookeeper.weir:2181,zookeeper-2.zookeeper.weir:2181"
    auth    = { user = "weir", password_file = "/etc/weir/secret/password" }
    # `advertise`, `[node] name` and `secret_file` come from the pod's environment.
    [grpc]
    listen = "[::]:7946"        # IPv4 too
    [http]
    listen         = "127.0.0.1:9600"
    token_file     = "/etc/weir/console/token"
    public_metrics = true
---
apiVersion: v1
kind: Service
metadata:
  name: weir-gate
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir-gate
    app.kubernetes.io/part-of: weir
spec:
  type: ClusterIP
  selector: { app.kubernetes.io/name: weir-node }
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weir-node
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir-node
    app.kubernetes.io/part-of: weir
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: weir-node }
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: { maxUnavailable: 1 }
  # A restarted daemon votes after one lease, and counters need a new backup before the next host stops.
  minReadySeconds: 6
  template:
    metadata:
      labels: { app.kubernetes.io/name: weir-node }
      annotations:
        kubectl.kubernetes.io/default-container: weir-node
        weir.io/files: "ec8d2b889db822e3"
        weir.io/tls: "true"
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      nodeSelector:
        kubernetes.io/os: linux
        weir.io/edge: "true"
      tolerations:
        - operator: Exists
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - { key: weir.io/detach, operator: NotIn, values: ["true"] }
      serviceAccountName: weir-node
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      priorityClassName: system-node-critical
      # After its delay, the gate has 30 s for its last requests. Then it hands its counters over, and the daemon its vote.
      terminationGracePeriodSeconds: 65
      initContainers:
        - name: own-state
          image: weir:0.8.0
          imagePullPolicy: IfNotPresent
          command:
            - sh
            - -ec
            - |
              # The files of 0.8.0 belong to the users 999 and 998.
              chown -R --from=999 65530:65530 /var/lib/weir /run/weir
              chown -R --from=998 65531:65531 /var/lib/weir-gate
              chown 65531:65531 /var/lib/weir-gate
              chmod 0700 /var/lib/weir-gate
          securityContext:
            runAsUser: 0
            runAsGroup: 65530
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # The runtime's own profiles of AppArmor and SELinux forbid pins below /sys/fs/bpf, and the host's directories.
            appArmorProfile: { type: Unconfined }
            seLinuxOptions: { type: spc_t }
            capabilities:
              drop: [ALL]
              add: [CHOWN, DAC_OVERRIDE, FOWNER]
          volumeMounts:
            - { name: state, mountPath: /var/lib/weir }
            - { name: sockets, mountPath: /run/weir }
            - { name: counters, mountPath: /var/lib/weir-gate }
        - name: weir-node
          image: weir:0.8.0
          imagePullPolicy: IfNotPresent
          # As a sidecar it stops after the gate, which needs it to hand its counters over.
          restartPolicy: Always
          args: [--config, /etc/weir/node.toml]
          env:
            - name: WEIR_NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: HOST_ADDRESS
              valueFrom: { fieldRef: { fieldPath: status.hostIP } }
            # The port is that of `listen`.
            - name: WEIR_GRPC_ADVERTISE
              value: "$(HOST_ADDRESS)"
            - { name: WEIR_SECRET_FILE, value: /etc/weir/fleet/fleet.secret }
            - { name: WEIR_INSECURE, value: "false" }
          # It gives all privileges up before its first tick.
          securityContext:
            runAsUser: 0
            runAsGroup: 65530
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # The runtime's own profiles of AppArmor and SELinux forbid pins below /sys/fs/bpf, and the host's directories.
            appArmorProfile: { type: Unconfined }
            seLinuxOptions: { type: spc_t }
            capabilities:
              drop: [ALL]
              add: [BPF, NET_ADMIN, PERFMON, SETUID, SETGID, SETPCAP, CHOWN]
          livenessProbe:
            httpGet: { host: 127.0.0.1, port: 9600, path: /healthz }
            periodSeconds: 5
            failureThreshold: 12
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 250m
              memory: 64Mi
          volumeMounts:
            - { name: config, mountPath: /etc/weir, readOnly: true }
            - { name: secret, mountPath: /etc/weir/secret, readOnly: true }
            - { name: fleet-secret, mountPath: /etc/weir/fleet, readOnly: true }
            - { name: console-token, mountPath: /etc/weir/console, readOnly: true }
            - { name: machine-id, mountPath: /etc/machine-id, readOnly: true }
            - { name: state, mountPath: /var/lib/weir }
            - { name: sockets, mountPath: /run/weir }
            - { name: bpffs, mountPath: /sys/fs/bpf }
      containers:
        - name: weir-gate
          image: weir:0.8.0
          imagePullPolicy: IfNotPresent
          command: [weir-gate]
          env:
            - { name: WEIR_STOP_DELAY, value: 10s }
          ports:
            - { name: http, containerPort: 8080 }
          securityContext:
            runAsNonRoot: true
            runAsUser: 65531
            runAsGroup: 65531
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            seccompProfile: { type: RuntimeDefault }
            capabilities: { drop: [ALL] }
            seLinuxOptions: { type: spc_t }
          readinessProbe:
            httpGet: { host: 127.0.0.1, port: 9601, path: /readyz }
            periodSeconds: 1
          livenessProbe:
            httpGet: { host: 127.0.0.1, port: 9601, path: /healthz }
            periodSeconds: 5
            failureThreshold: 12
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 250m
              memory: 128Mi
          volumeMounts:
            - { name: config, mountPath: /etc/weir, readOnly: true }
            - { name: sockets, mountPath: /run/weir, readOnly: true }
            - { name: counters, mountPath: /var/lib/weir-gate }
      volumes:
        - name: config
          configMap: { name: weir-node }
        # These three are optional so that the daemon starts, and names the missing file in its log.
        - name: fleet-secret
          secret: { secretName: "weir-fleet", optional: true, defaultMode: 256 }    # 0400
        - name: console-token
          secret: { secretName: "weir-console", optional: true }
        - name: secret
          secret: { secretName: zookeeper, optional: true }
        # With the saved policy, a host that boots enforces limits before it reaches the fleet.
        - name: state
          hostPath: { path: /var/lib/weir, type: DirectoryOrCreate }
        # The daemon refuses an emptyDir, since every user can write to it.
        - name: sockets
          hostPath: { path: /run/weir, type: DirectoryOrCreate }
        # Pins in the host's file system outlive the pod, and so do the limits.
        - name: bpffs
          hostPath: { path: /sys/fs/bpf, type: Directory }
        - name: counters
          hostPath: { path: /var/lib/weir-gate, type: DirectoryOrCreate }
        - name: machine-id
          hostPath: { path: /etc/machine-id, type: File }
---
# Limits outlive a daemon's pod. `kubectl label node NAME weir.io/detach=true` ends both.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weir-detach
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir-detach
    app.kubernetes.io/part-of: weir
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: weir-detach }
  template:
    metadata:
      labels: { app.kubernetes.io/name: weir-detach }
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      nodeSelector: { weir.io/detach: "true" }
      tolerations: [{ operator: Exists }]
      hostNetwork: true
      terminationGracePeriodSeconds: 1
      initContainers:
        - name: detach
          image: weir:0.8.0
          imagePullPolicy: IfNotPresent
          # This fails until the host's daemon has ended.
          command: [sh, -c, "until weir-node --detach-all; do sleep 2; done"]
          securityContext:
            runAsUser: 0
            runAsGroup: 65530
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # The runtime's own profiles of AppArmor and SELinux forbid pins below /sys/fs/bpf, and the host's directories.
            appArmorProfile: { type: Unconfined }
            seLinuxOptions: { type: spc_t }
            capabilities:
              drop: [ALL]
              add: [BPF, NET_ADMIN]
          volumeMounts:
            - { name: bpffs, mountPath: /sys/fs/bpf }
      containers:
        - name: done
          image: weir:0.8.0
          imagePullPolicy: IfNotPresent
          command: [sleep, infinity]
          securityContext:
            runAsNonRoot: true
            runAsUser: 65528
            runAsGroup: 65528
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            seccompProfile: { type: RuntimeDefault }
            capabilities: { drop: [ALL] }
      volumes:
        - name: bpffs
          hostPath: { path: /sys/fs/bpf, type: Directory }
