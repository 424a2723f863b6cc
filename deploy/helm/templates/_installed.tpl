{{/* The names of Weir's Jobs and ConfigMaps in the namespace, by kind, as JSON. There are none without a cluster. */}}
{{- define "weir.installed" -}}
{{- $installed := dict }}
{{- range $kind, $version := dict "ConfigMap" "v1" "Job" "batch/v1" }}
{{- $names := list }}
{{- range (lookup $version $kind $.Release.Namespace "").items }}
{{- if eq (dig "metadata" "labels" "app.kubernetes.io/part-of" "" .) "weir" }}{{ $names = append $names .metadata.name }}{{ end }}
{{- end }}
{{- $_ := set $installed $kind $names }}
{{- end }}
{{- toJson $installed }}
{{- end }}
