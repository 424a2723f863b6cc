{{- /* A container that removes the kernel program from all interfaces, also from those of earlier values. */}}
{{- define "weir.detachContainer" -}}
- name: detach
  {{- include "weir.image" (list . .Values.image) | nindent 2 }}
  # This fails until the host's daemon has ended.
  command: [sh, -c, "until weir-node --detach-all; do sleep 2; done"]
  securityContext: {{- include "weir.privileged" "BPF, NET_ADMIN" | nindent 4 }}
  volumeMounts:
    - { name: bpffs, mountPath: /sys/fs/bpf }
{{- end }}

{{- /* The fields of a pod that is ready when that container has finished. */}}
{{- define "weir.detachPod" -}}
hostNetwork: true
terminationGracePeriodSeconds: 1
initContainers: {{- include "weir.detachContainer" . | nindent 2 }}
containers:
  - name: done
    {{- include "weir.image" (list . .Values.image) | nindent 4 }}
    command: [sleep, infinity]
    securityContext: {{- include "weir.unprivileged" 65528 | nindent 6 }}
volumes:
  - name: bpffs
    hostPath: { path: /sys/fs/bpf, type: Directory }
{{- end }}
# Limits outlive a daemon's pod. `kubectl label node NAME weir.io/detach=true` ends both.
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "weir.metadata" (list . "weir-detach") | nindent 2 }}
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: weir-detach }
  template:
    metadata:
      labels: { app.kubernetes.io/name: weir-detach }
    spec:
      {{- include "weir.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      nodeSelector: { weir.io/detach: "true" }
      tolerations: [{ operator: Exists }]
      {{- include "weir.detachPod" . | nindent 6 }}
