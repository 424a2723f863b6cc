{{- /* Removes the kernel program from all hosts. Helm does not wait for a DaemonSet, so a Job does. */}}
{{- $metadata := include "weir.metadata" (list . "weir-uninstall") | nindent 2 }}
{{- $first := include "weir.hook" (list "post-delete" 0) | nindent 2 }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata }}{{ $first }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata }}{{ $first }}
rules:
  - { apiGroups: [apps], resources: [daemonsets], resourceNames: [weir-uninstall], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata }}{{ $first }}
subjects:
  - { kind: ServiceAccount, name: weir-uninstall, namespace: {{ quote .Release.Namespace }} }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-uninstall }
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- $metadata }}{{ include "weir.hook" (list "post-delete" 1) | nindent 2 }}
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: weir-uninstall }
  template:
    metadata:
      labels: { app.kubernetes.io/name: weir-uninstall }
    spec:
      {{- include "weir.podOnHost" . | nindent 6 }}
      {{- include "weir.detachPod" . | nindent 6 }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- $metadata }}{{ include "weir.hook" (list "post-delete" 2) | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    spec:
      {{- include "weir.pod" . | nindent 6 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      serviceAccountName: weir-uninstall
      restartPolicy: Never
      containers:
        - name: wait
          {{- include "weir.image" (list . .Values.image) | nindent 10 }}
          command: [bash, -c, {{ .Files.Get "scripts/wait-for-detach.sh" | toJson }}, wait, "{{ add .Values.gate.stopDelaySeconds 180 }}"]
          securityContext: {{- include "weir.unprivileged" 65528 | nindent 12 }}
