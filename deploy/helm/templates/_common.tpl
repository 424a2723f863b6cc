{{/* The name, namespace and label of an object. Takes the root and the name. */}}
{{- define "weir.metadata" -}}
name: {{ index . 1 }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  app.kubernetes.io/name: {{ index . 1 }}
  app.kubernetes.io/part-of: weir
{{- end }}

{{/* The annotations of a hook. Takes its events and its weight. A failed hook stays, and Helm prints its log. */}}
{{- define "weir.hook" -}}
annotations:
  helm.sh/hook: {{ index . 0 }}
  helm.sh/hook-weight: {{ index . 1 | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  helm.sh/hook-output-log-policy: hook-failed
{{- end }}

{{/* The image of a container. Takes the root and an `image` of the values. */}}
{{- define "weir.image" -}}
{{- $root := first . }}{{ $image := index . 1 -}}
image: {{ printf "%s:%s" $image.repository ($image.tag | default $root.Chart.AppVersion) | toYaml }}
imagePullPolicy: {{ $root.Values.imagePullPolicy }}
{{- end }}

{{/* The fields that every pod has. */}}
{{- define "weir.pod" -}}
enableServiceLinks: false
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields of a pod that runs on a host of the fleet. */}}
{{- define "weir.podOnHost" -}}
{{ include "weir.pod" . }}
automountServiceAccountToken: false
nodeSelector: {{- merge (dict "kubernetes.io/os" "linux") .Values.nodeSelector | toYaml | nindent 2 }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions:
            - { key: weir.io/detach, operator: NotIn, values: ["true"] }
{{- end }}

{{/* The security context of a container without privileges. Takes the number of its user and group. */}}
{{- define "weir.unprivileged" -}}
runAsNonRoot: true
runAsUser: {{ . }}
runAsGroup: {{ . }}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
seccompProfile: { type: RuntimeDefault }
capabilities: { drop: [ALL] }
{{- end }}

{{/* The security context of a container that starts as root, in the group `weir`. Takes its capabilities. */}}
{{- define "weir.privileged" -}}
runAsUser: 0
runAsGroup: 65530
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
# The runtime's own profiles of AppArmor and SELinux forbid pins below /sys/fs/bpf, and the host's directories.
appArmorProfile: { type: Unconfined }
seLinuxOptions: { type: spc_t }
capabilities:
  drop: [ALL]
  add: [{{ . }}]
{{- end }}

{{/* The field that keeps the keys in `extraVolumes` readable if they have the group of the gates of 0.8.0. */}}
{{- define "weir.groupOfKeys" -}}
{{- if and .Values.gate.enabled .Values.gate.extraVolumeMounts }}securityContext: { supplementalGroups: [998] }{{ end }}
{{- end }}

{{/* The fields that spread the pods with this name over nodes. */}}
{{- define "weir.spread" -}}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: { app.kubernetes.io/name: {{ . }} }
{{- end }}

{{/* The name of the Secret with the token of applications; empty if the gates do not serve them. */}}
{{- define "weir.apiSecret" -}}
{{- if and .Values.gate.enabled (.Values.gate.api).enabled }}{{ .Values.gate.api.existingSecret | default "weir-api" }}{{ end }}
{{- end }}

{{/* Fails if a port of the gate has another use on the host. The schema could refuse it, but not say why. */}}
{{- define "weir.checkPorts" -}}
{{- $gate := .Values.gate }}
{{- $uses := dict "7946" "the traffic between daemons" "7947" "the traffic between gates" }}
{{- $uses = merge $uses (dict "9600" "the daemon's health checks and metrics" "9601" "the gate's health checks and metrics") }}
{{- if include "weir.apiSecret" . }}
{{- $uses = merge $uses (dict "9602" "applications over HTTP (gate.api)" "9603" "applications over Redis (gate.api)") }}
{{- end }}
{{- $reserved := keys $uses | sortAlpha | join ", " }}
{{- range $key := list "port" "httpsPort" }}
{{- $port := get $gate $key | int | toString }}
{{- with and (or (eq $key "port") $gate.tlsSecret) (get $uses $port) }}
{{- fail (printf "gate.%s: Weir uses port %s for %s; choose a port other than %s" $key $port . $reserved) }}
{{- end }}
{{- end }}
{{- if and $gate.enabled $gate.tlsSecret (eq (int $gate.port) (int $gate.httpsPort)) }}
{{- fail (printf "gate.httpsPort: gate.port is %d too; choose two different ports" (int $gate.port)) }}
{{- end }}
{{- end }}
