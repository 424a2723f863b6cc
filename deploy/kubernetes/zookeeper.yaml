# Three ZooKeeper servers for weir.yaml, which creates their namespace. They have no volumes: a new pod copies
# its data from the other two. For production, replace the volume `data` with a claim.
#
# `cargo xtask manifests` generates the rest of this file from the chart.
---
# The ports between servers have no authentication.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: zookeeper
  namespace: "weir"
  labels:
    app.kubernetes.io/name: zookeeper
    app.kubernetes.io/part-of: weir
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: zookeeper }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: client }]
    - ports: [{ port: followers }, { port: election }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: zookeeper }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zookeeper
  namespace: "weir"
  labels:
    app.kubernetes.io/name: zookeeper
    app.kubernetes.io/part-of: weir
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: zookeeper }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: zookeeper
  namespace: "weir"
  labels:
    app.kubernetes.io/name: zookeeper
    app.kubernetes.io/part-of: weir
data:
  zoo.cfg: |
    tickTime=500
    initLimit=20
    syncLimit=10
    minSessionTimeout=1000
    maxSessionTimeout=40000
    clientPort=2181
    dataDir=/var/lib/zookeeper
    server.1=zookeeper-0.zookeeper:2888:3888
    server.2=zookeeper-1.zookeeper:2888:3888
    server.3=zookeeper-2.zookeeper:2888:3888
    # A pod's name may resolve only after the server has started.
    quorumListenOnAllIPs=true
    admin.enableServer=false
    4lw.commands.whitelist=srvr
    autopurge.snapRetainCount=3
    autopurge.purgeInterval=1
---
apiVersion: v1
kind: Service
metadata:
  name: zookeeper
  namespace: "weir"
  labels:
    app.kubernetes.io/name: zookeeper
    app.kubernetes.io/part-of: weir
spec:
  clusterIP: None
  # Servers are ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: zookeeper }
  ports:
    - { name: client, port: 2181 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zookeeper
  namespace: "weir"
  labels:
    app.kubernetes.io/name: zookeeper
    app.kubernetes.io/part-of: weir
spec:
  replicas: 3
  serviceName: zookeeper
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: zookeeper }
  template:
    metadata:
      labels: { app.kubernetes.io/name: zookeeper }
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: zookeeper }
      securityContext: { fsGroup: 65529 }
      initContainers:
        - name: identity
          image: weir-zookeeper:3.9
          imagePullPolicy: IfNotPresent
          command: [bash, -c, "expr ${HOSTNAME##*-} + 1 > /var/lib/zookeeper/myid"]
          securityContext:
            runAsNonRoot: true
            runAsUser: 65529
            runAsGroup: 65529
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            seccompProfile: { type: RuntimeDefault }
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/zookeeper }
      containers:
        - name: zookeeper
          image: weir-zookeeper:3.9
          imagePullPolicy: IfNotPresent
          env:
            # A pod that is replaced gets another address, so the server repeats lookups and elections soon.
            - name: JAVA_TOOL_OPTIONS
              value: >-
                -XX:MaxRAMPercentage=60 -XX:+ExitOnOutOfMemoryError -XX:-UsePerfData
                -Dsun.net.inetaddr.ttl=1 -Dzookeeper.fastleader.maxNotificationInterval=2000
          ports:
            - { name: client, containerPort: 2181 }
            - { name: followers, containerPort: 2888 }
            - { name: election, containerPort: 3888 }
          readinessProbe:
            exec:
              command: [bash, -ec, "exec 3<>/dev/tcp/127.0.0.1/2181; printf srvr >&3; grep -q ^Mode: <&3"]
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            exec:
              command: [bash, -ec, "exec 3<>/dev/tcp/127.0.0.1/2181; printf srvr >&3; grep -q . <&3"]
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext:
            runAsNonRoot: true
            runAsUser: 65529
            runAsGroup: 65529
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            seccompProfile: { type: RuntimeDefault }
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/zookeeper, readOnly: true }
            - { name: data, mountPath: /var/lib/zookeeper }
      volumes:
        - name: config
          configMap: { name: zookeeper }
        - name: data
          emptyDir: {}
