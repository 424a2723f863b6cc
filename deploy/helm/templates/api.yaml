{{- if include "weir.apiSecret" . }}
{{- range $key, $port := pick .Values.gate "port" "httpsPort" }}
{{- if has (int $port) (list 9602 9603) }}{{ fail (printf "gate.%s: gate.api uses the ports 9602 and 9603; choose another one" $key) }}{{ end }}
{{- end }}
# This Service stands apart from weir-gate, so that no load balancer exposes it.
apiVersion: v1
kind: Service
metadata: {{- include "weir.metadata" (list . "weir-api") | nindent 2 }}
spec:
  # A ticket is valid only at the gate that has issued it, so all connections of a pod must reach the same gate.
  internalTrafficPolicy: {{ .Values.gate.api.trafficPolicy | default "Local" }}
  {{- if eq (toString .Values.gate.api.trafficPolicy) "Cluster" }}
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP: { timeoutSeconds: 86400 }
  {{- end }}
  selector: { app.kubernetes.io/name: weir-node }
  ports:
    - { name: redis, port: 9603, targetPort: api-redis, appProtocol: tcp }
    - { name: http, port: 9602, targetPort: api-http }
{{- end }}
