{{- /* A Secret with a random value, which upgrades and later installations keep. Takes the root, the name and the key. */}}
{{- define "weir.secret" }}
{{- $stored := lookup "v1" "Secret" (first .).Release.Namespace (index . 1) }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "weir.metadata" . | nindent 2 }}
  annotations: { helm.sh/resource-policy: keep }
data:
  {{ index . 2 }}: {{ dig "data" (index . 2) (randAlphaNum 43 | b64enc) $stored | quote }}
{{- end }}

{{- /* As a hook it belongs to no revision, so neither an upgrade nor a rollback changes it. */}}
{{- with include "weir.newFleetSecret" . }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "weir.metadata" (list $ "weir-fleet") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "0"
data:
  fleet.secret: {{ print . "\n" | b64enc | quote }}
{{- end }}
{{- if not (.Values.console).existingSecret }}
{{- include "weir.secret" (list . "weir-console" "token") }}
{{- end }}
{{- if not .Values.zookeeper.existingSecret }}
{{- include "weir.secret" (list . "zookeeper" "password") }}
{{- end }}
{{- if and .Values.ratelimit.enabled (not .Values.ratelimit.existingSecret) }}
{{- include "weir.secret" (list . "weir-peers" "secret") }}
{{- end }}
{{- if and (include "weir.apiSecret" .) (not .Values.gate.api.existingSecret) }}
{{- include "weir.secret" (list . "weir-api" "token") }}
{{- end }}
