{{- /* The regions file in the form that patterns can read; empty if there is none. */}}
{{- define "weir.regionsFile" -}}
{{- regexReplaceAll `\r\n?` ((.Values.regions).file | default "" | trimPrefix "\ufeff") "\n" }}
{{- end }}

{{- /* "true" if this fleet copies its documents from another region; otherwise empty. */}}
{{- define "weir.followsSource" -}}
{{- $file := include "weir.regionsFile" . }}
{{- if and $file (not (regexMatch (printf `(?m)^[ \t]*["']?source["']?[ \t]*=[ \t]*["']+%s["']` .Values.fleet) $file)) }}true{{ end }}
{{- end }}

{{- $file := include "weir.regionsFile" . }}
{{- $hasService := ((.Values.regions).service).enabled }}
{{- if and (or $file $hasService) (not .Values.existingSecret) (not (regexMatch `(?m)^[ \t]*\[[ \t]*grpc\.tls[ \t]*\]` .Values.node.extraConfig)) }}
{{- fail "regions: all regions need the same secret; set existingSecret, as the chart's README shows" }}
{{- end }}
{{- if contains "\x00" $file }}{{ fail "regions.file: the file seems to be UTF-16; save it as UTF-8" }}{{ end }}
{{- if and $file (not (regexMatch (printf `(?m)^[^#\n]*\bname["']?[ \t]*=[ \t]*["']+%s["']` .Values.fleet) $file)) }}
{{- fail (printf "regions.file: it has no region %q; set fleet to the name of this region" .Values.fleet) }}
{{- end }}
{{- if $hasService }}
{{- if not .Values.regions.from }}{{ fail "regions.service: it would be open to everyone; set regions.from" }}{{ end }}
apiVersion: v1
kind: Service
metadata: {{- include "weir.metadata" (list . "weir-region") | nindent 2 }}
  {{- with .Values.regions.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: LoadBalancer
  loadBalancerSourceRanges: {{ toJson .Values.regions.from }}
  # `management` needs the caller's own address.
  externalTrafficPolicy: Local
  # A node serves other regions also while its gate is not ready, as before the first documents have arrived.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: weir-node }
  ports:
    - { name: nodes, port: 7946, appProtocol: tcp }
{{- end }}
