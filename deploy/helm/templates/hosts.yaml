{{- include "weir.checkPorts" . }}
{{- include "weir.checkUpgrade" . }}
{{- $gate := .Values.gate }}
{{- $node := .Values.node }}
{{- $apiSecret := include "weir.apiSecret" . }}
{{- if $node.zoneFromLabel }}
{{- $role := print "weir-zones-" .Release.Namespace }}
# Only the container `read-zone` has a token of the account.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: {{ $role }}, labels: { app.kubernetes.io/part-of: weir } }
rules:
  - { apiGroups: [""], resources: [nodes], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: {{ $role }}, labels: { app.kubernetes.io/part-of: weir } }
subjects:
  - { kind: ServiceAccount, name: weir-node, namespace: {{ quote .Release.Namespace }} }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }} }
---
{{- else }}
# The daemon asks the API for nothing, and this account may do nothing.
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "weir.metadata" (list . "weir-node") | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "weir.metadata" (list . "weir-node") | nindent 2 }}
data: {{- include "weir.hostFiles" . | nindent 2 }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "weir.metadata" (list . "weir-node") | nindent 2 }}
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
        weir.io/files: {{ include "weir.hostFiles" . | sha256sum | trunc 16 | quote }}
        weir.io/tls: "true"
        {{- with include "weir.fingerprints" . }}
        weir.io/secrets: {{ quote . }}
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "weir.podOnHost" . | nindent 6 }}
      serviceAccountName: weir-node
      {{- with include "weir.groupOfKeys" . }}{{ nindent 6 . }}{{ end }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      priorityClassName: {{ toYaml .Values.priorityClassName }}
      {{- if $gate.enabled }}
      # After its delay, the gate has 30 s for its last requests. Then it hands its counters over, and the daemon its vote.
      terminationGracePeriodSeconds: {{ add $gate.stopDelaySeconds 55 }}
      {{- else }}
      terminationGracePeriodSeconds: 10
      {{- end }}
      initContainers:
      {{- if $node.zoneFromLabel }}
        - name: read-zone
          {{- include "weir.image" (list . .Values.image) | nindent 10 }}
          command: [bash, -c, {{ .Files.Get "scripts/read-zone.sh" | toJson }}, read-zone, /zone/name]
          env:
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
          securityContext: {{- include "weir.unprivileged" 65528 | nindent 12 }}
          volumeMounts:
            - { name: zone, mountPath: /zone }
            - { name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      {{- end }}
      {{- if not $node.interfaces }}
        {{- /* The leader gives the floors of such a host to others, so an earlier program must not go on. */}}
        {{- include "weir.detachContainer" . | nindent 8 }}
      {{- end }}
        - name: own-state
          {{- include "weir.image" (list . .Values.image) | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              # The files of 0.8.0 belong to the users 999 and 998.
              chown -R --from=999 65530:65530 /var/lib/weir /run/weir
              {{- if $gate.enabled }}
              chown -R --from=998 65531:65531 /var/lib/weir-gate
              chown 65531:65531 /var/lib/weir-gate
              chmod 0700 /var/lib/weir-gate
              {{- end }}
          securityContext: {{- include "weir.privileged" "CHOWN, DAC_OVERRIDE, FOWNER" | nindent 12 }}
          volumeMounts:
            - { name: state, mountPath: /var/lib/weir }
            - { name: sockets, mountPath: /run/weir }
      {{- if $gate.enabled }}
            - { name: counters, mountPath: /var/lib/weir-gate }
      {{- else }}
      containers:
      {{- end }}
        - name: weir-node
          {{- include "weir.image" (list . .Values.image) | nindent 10 }}
          {{- if $gate.enabled }}
          # As a sidecar it stops after the gate, which needs it to hand its counters over.
          restartPolicy: Always
          {{- end }}
          {{- if $node.zoneFromLabel }}
          command: [sh, -c, 'WEIR_ZONE=`cat /zone/name` exec weir-node "$@"', weir-node]
          {{- end }}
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
            - { name: WEIR_INSECURE, value: {{ .Values.insecure | default false | quote }} }
            {{- with include "weir.xdpMode" . }}
            - { name: WEIR_XDP_MODE, value: {{ . }} }
            {{- end }}
          # It gives all privileges up before its first tick.
          {{- $toLoad := ternary "" "BPF, NET_ADMIN, PERFMON, " (empty $node.interfaces) }}
          securityContext: {{- include "weir.privileged" (print $toLoad "SETUID, SETGID, SETPCAP, CHOWN") | nindent 12 }}
          {{- /* Every daemon is unready while the fleet has no leader, and the gates must stay in their Service then. */}}
          {{- if not $gate.enabled }}
          readinessProbe:
            httpGet: { host: 127.0.0.1, port: 9600, path: /readyz }
            periodSeconds: 2
          {{- end }}
          livenessProbe:
            httpGet: { host: 127.0.0.1, port: 9600, path: /healthz }
            periodSeconds: 5
            failureThreshold: 12
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml $node.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/weir, readOnly: true }
            - { name: secret, mountPath: /etc/weir/secret, readOnly: true }
            - { name: fleet-secret, mountPath: /etc/weir/fleet, readOnly: true }
            - { name: console-token, mountPath: /etc/weir/console, readOnly: true }
            - { name: machine-id, mountPath: /etc/machine-id, readOnly: true }
            - { name: state, mountPath: /var/lib/weir }
            - { name: sockets, mountPath: /run/weir }
            {{- if $node.interfaces }}
            - { name: bpffs, mountPath: /sys/fs/bpf }
            {{- end }}
            {{- if $node.zoneFromLabel }}
            - { name: zone, mountPath: /zone, readOnly: true }
            {{- end }}
            {{- with $node.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      {{- if $gate.enabled }}
      containers:
        - name: weir-gate
          {{- include "weir.image" (list . .Values.image) | nindent 10 }}
          command: [weir-gate]
          env:
            - { name: WEIR_STOP_DELAY, value: {{ $gate.stopDelaySeconds }}s }
          ports:
            - { name: http, containerPort: {{ $gate.port }} }
            {{- if $gate.tlsSecret }}
            - { name: https, containerPort: {{ $gate.httpsPort }} }
            {{- end }}
            {{- if $apiSecret }}
            - { name: api-redis, containerPort: 9603 }
            - { name: api-http, containerPort: 9602 }
            {{- end }}
          securityContext: {{- include "weir.unprivileged" 65531 | nindent 12 }}
            seLinuxOptions: { type: spc_t }
          readinessProbe:
            httpGet: { host: 127.0.0.1, port: 9601, path: /readyz }
            periodSeconds: 1
          livenessProbe:
            httpGet: { host: 127.0.0.1, port: 9601, path: /healthz }
            periodSeconds: 5
            failureThreshold: 12
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml $gate.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/weir, readOnly: true }
            - { name: sockets, mountPath: /run/weir, readOnly: true }
            - { name: counters, mountPath: /var/lib/weir-gate }
            {{- if $gate.tlsSecret }}
            - { name: certificates, mountPath: /etc/weir/certificates, readOnly: true }
            {{- end }}
            {{- if $gate.headersSecret }}
            - { name: header-secrets, mountPath: /etc/weir/secrets, readOnly: true }
            {{- end }}
            {{- if $apiSecret }}
            - { name: api-token, mountPath: /etc/weir/api, readOnly: true }
            {{- end }}
            {{- with $gate.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      {{- end }}
      volumes:
        - name: config
          configMap: { name: weir-node }
        # These three are optional so that the daemon starts, and names the missing file in its log.
        - name: fleet-secret
          secret: { secretName: {{ include "weir.fleetSecretName" . | quote }}, optional: true, defaultMode: 256 }    # 0400
        - name: console-token
          secret: { secretName: {{ include "weir.consoleSecretName" . | quote }}, optional: true }
        - name: secret
          secret: { secretName: {{ .Values.zookeeper.existingSecret | default "zookeeper" | toYaml }}, optional: true }
        # With the saved policy, a host that boots enforces limits before it reaches the fleet.
        - name: state
          hostPath: { path: /var/lib/weir, type: DirectoryOrCreate }
        # The daemon refuses an emptyDir, since every user can write to it.
        - name: sockets
          hostPath: { path: /run/weir, type: DirectoryOrCreate }
        # Pins in the host's file system outlive the pod, and so do the limits.
        - name: bpffs
          hostPath: { path: /sys/fs/bpf, type: Directory }
        {{- if $gate.enabled }}
        - name: counters
          hostPath: { path: /var/lib/weir-gate, type: DirectoryOrCreate }
        {{- end }}
        {{- if $node.zoneFromLabel }}
        - { name: zone, emptyDir: {} }
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
        {{- end }}
        {{- with $apiSecret }}
        # It is optional so that the daemon runs without it. The gate then does not start, and names the missing file.
        - name: api-token
          secret: { secretName: {{ quote . }}, optional: true }
        {{- end }}
        {{- include "weir.volumesOfHostFiles" . | nindent 8 }}
{{- if $gate.enabled }}
---
apiVersion: v1
kind: Service
metadata: {{- include "weir.metadata" (list . "weir-gate") | nindent 2 }}
  {{- with $gate.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $gate.service.type }}
  {{- if ne $gate.service.type "ClusterIP" }}
  # Limits need the client's own address.
  externalTrafficPolicy: Local
  {{- end }}
  selector: { app.kubernetes.io/name: weir-node }
  ports:
    - { name: http, port: 80, targetPort: http }
    {{- if $gate.tlsSecret }}
    - { name: https, port: 443, targetPort: https }
    {{- end }}
{{- end }}
