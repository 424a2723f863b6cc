{{- define "weir.fleetSecretName" -}}
{{ .Values.existingSecret | default "weir-fleet" }}
{{- end }}

{{- define "weir.consoleSecretName" -}}
{{ (.Values.console).existingSecret | default "weir-console" }}
{{- end }}

{{/* The secret that the chart makes; empty if there is one already. All templates get the same one. */}}
{{- define "weir.newFleetSecret" -}}
{{- if not (or .Values.existingSecret (include "weir.running" . | fromJson).secret) }}
{{- if not (hasKey .Release "newFleetSecret") }}{{ $_ := set .Release "newFleetSecret" (randBytes 32 | sha256sum) }}{{ end }}
{{- .Release.newFleetSecret }}
{{- end }}
{{- end }}

{{/* A short hash of each line of the fleet's secret, with commas between them; empty if the chart cannot read it. */}}
{{- define "weir.fingerprints" -}}
{{- $fingerprints := list }}
{{- range include "weir.newFleetSecret" . | default (include "weir.running" . | fromJson).secret | splitList "\n" }}
{{- with trim . }}{{ $fingerprints = append $fingerprints (print "weir.io/secrets " . | sha256sum | trunc 8) }}{{ end }}
{{- end }}
{{- join "," $fingerprints }}
{{- end }}

{{/* "true" if the text of a node file and that of a gate file name certificates. Takes a dictionary with both. */}}
{{- define "weir.hasCertificates" -}}
{{- $pattern := `(?m)^[^#\n]*\bcertificate_file\b` }}
{{- $gate := or (not (hasKey . "gate.toml")) (regexMatch $pattern (get . "gate.toml")) }}
{{- if and $gate (regexMatch `(?m)^[ \t]*\[[ \t]*grpc\.tls[ \t]*\]` (get . "node.toml")) }}true{{ end }}
{{- end }}

{{/* Fails if new pods and running ones would refuse each other. */}}
{{- define "weir.checkUpgrade" -}}
{{- $running := include "weir.running" . | fromJson }}
{{- $namespace := .Release.Namespace }}
{{- $new := include "weir.fingerprints" . | splitList "," | compact }}
{{- $keepsCertificates := and (include "weir.hasCertificates" $running.files) (include "weir.hasCertificates" (include "weir.hostFiles" . | fromYaml)) }}
{{- range $running.pods }}
{{- $kind := dig "labels" "app.kubernetes.io/name" "" . }}
{{- $isHost := and (eq $kind "weir-node") (not $keepsCertificates) }}
{{- $isServer := and (eq $kind "weir-ratelimit") $.Values.ratelimit.enabled }}
{{- if and (or $isHost $isServer) (not (dig "annotations" "weir.io/tls" "" .)) }}
{{- if not $.Values.insecure }}
{{- fail (printf "insecure: the pod %s has no secret, so new pods would refuse it, and split the fleet. Upgrade in two rounds: first with `--set insecure=true`, and when `kubectl -n %s rollout status` has ended for all pods, with `--set insecure=false`. See docs/operate/upgrading.md#closing-a-fleet" .name $namespace) }}
{{- end }}
{{- if and $isServer (or $.Values.ratelimit.files $.Values.ratelimit.env.CONFIG_TYPE) (not $.Values.ratelimit.clients) }}
{{- fail "ratelimit.clients: the NetworkPolicy would cut Envoy off from the running servers; name its pods in this value, as values.yaml shows" }}
{{- end }}
{{- end }}
{{- $old := dig "annotations" "weir.io/secrets" "" . | splitList "," | compact }}
{{- if and $isHost $old $new (not (and (has (first $old) $new) (has (first $new) $old))) }}
{{- fail (printf "the pod %s runs with another secret than the Secret %s would give to new pods, which would split the fleet. Restore that Secret, or change it in three rounds, each with its own upgrade and rollout: add the new secret as a second line, swap the lines, remove the old one. See docs/operate/secret.md. If all pods have restarted with this Secret already, run `kubectl -n %s annotate pods --all weir.io/secrets-` first" .name (include "weir.fleetSecretName" $) $namespace) }}
{{- end }}
{{- end }}
{{- end }}
