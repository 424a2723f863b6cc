{{/* The files that Weir reads. Strings and lists of JSON are valid TOML. */}}

{{- define "weir.nodeFile" -}}
{{- $servers := .Values.zookeeper.servers }}
{{- if .Values.zookeeper.enabled }}
{{- range until 3 }}
{{- $servers = append $servers (printf "zookeeper-%d.zookeeper.%s:2181" . $.Release.Namespace) }}
{{- end }}
{{- end -}}
fleet      = {{ toJson .Values.fleet }}
interfaces = {{ toJson .Values.node.interfaces }}
{{- if .Values.node.interfaces }}
# Whatever the host is managed by has to be here: the kubelet, the API server, the CNI. ZooKeeper's pods
# respond from the pods' network (`kubectl cluster-info dump | grep cluster-cidr`).
management = [
{{- range .Values.node.management }}
{{- $pairs := list }}
{{- range $key, $value := . }}{{ $pairs = prepend $pairs (printf "%s = %s" $key (toJson $value)) }}{{ end }}
    { {{ join ", " $pairs }} },
{{- end }}
{{- with (.Values.regions).from }}
    { ports = [7946], from = {{ toJson . }} },
{{- end }}
]
{{- end }}
[zookeeper]
servers = {{ join "," $servers | toJson }}
auth    = { user = "weir", password_file = "/etc/weir/secret/password" }
# `advertise`, `[node] name` and `secret_file` come from the pod's environment.
[grpc]
listen = "[::]:7946"        # IPv4 too
[http]
{{- if .Values.exposeMonitoring }}
listen         = "[::]:9600"
insecure       = true       # plain HTTP
{{- else }}
listen         = "127.0.0.1:9600"
{{- end }}
token_file     = "/etc/weir/console/token"
public_metrics = true
{{ .Values.node.extraConfig }}
{{- end }}

{{/*
The value of WEIR_XDP_MODE; empty if the node file decides. The mode is not in that file, because the pods of the
earlier version read it too during an upgrade. `auto` is the daemon's default, so it also suits images that lack this mode.
`native` gives way to a `mode` in `extraConfig`, since `--reuse-values` keeps it from charts in which it was the default.
*/}}
{{- define "weir.xdpMode" -}}
{{- $mode := .Values.node.xdpMode }}
{{- $isInFile := regexMatch `(?m)^[^#\n]*\bmode["']?[ \t]*=` .Values.node.extraConfig }}
{{- if not (or (eq $mode "auto") (and (eq $mode "native") $isInFile)) }}{{ $mode }}{{ end }}
{{- end }}

{{- define "weir.gateFile" -}}
{{- if .Values.gate.headersSecret -}}
secrets = "/etc/weir/secrets"
{{ end -}}
[http]
listen = "[::]:{{ .Values.gate.port }}"
{{- if .Values.gate.redirect }}
{{- if not (or .Values.gate.tlsSecret .Values.gate.trustedProxies) }}
{{- fail "gate.redirect: no request could arrive over HTTPS; set gate.tlsSecret, or gate.trustedProxies for a proxy that ends TLS" }}
{{- end }}
redirect      = true
redirect_port = {{ .Values.gate.redirectPort | default 443 | int }}
{{- end }}
{{- if .Values.gate.tlsSecret }}
[https]
listen       = "[::]:{{ .Values.gate.httpsPort }}"
certificates = "/etc/weir/certificates"
{{- end }}
{{- if or .Values.gate.trustedProxies .Values.gate.forwardAuth .Values.gate.maxConnections .Values.gate.maxBuffered }}
[client]
{{- end }}
{{- with .Values.gate.forwardAuth }}
forward_auth    = {{ toJson . }}
{{- end }}
{{- with .Values.gate.maxConnections }}
max_connections = {{ int . }}
{{- end }}
{{- with .Values.gate.maxBuffered }}
max_buffered    = {{ toJson . }}
{{- end }}
{{- with .Values.gate.trustedProxies }}
trusted_proxies = {{ toJson . }}
{{- with $.Values.gate.trustedHeaders }}
trusted_headers = {{ toJson . }}
{{- end }}
{{- else }}
{{- if .Values.gate.trustedHeaders }}{{ fail "gate.trustedHeaders: only trusted proxies may send them; set gate.trustedProxies" }}{{ end }}
{{- end }}
{{- if include "weir.apiSecret" . }}
[api]
redis      = "[::]:9603"
http       = "[::]:9602"
token_file = "/etc/weir/api/token"
{{- end }}
[admin]
listen = "{{ ternary "[::]" "127.0.0.1" .Values.exposeMonitoring }}:9601"
{{ .Values.gate.extraConfig }}
{{- end }}

{{/* The entries of a ConfigMap with the files of a host. */}}
{{- define "weir.hostFiles" -}}
{{- $files := dict "node.toml" (include "weir.nodeFile" .) }}
{{- if .Values.gate.enabled }}{{ $_ := set $files "gate.toml" (include "weir.gateFile" .) }}{{ end }}
{{- toYaml $files }}
{{- end }}

{{/* The limits file with `forgetAfter`, in whichever way the file writes its table `fleet`. */}}
{{- define "weir.limitsFile" -}}
{{- $text := regexReplaceAll `\r\n?` (trimPrefix "\ufeff" .Values.limits) "\n" }}
{{- $setting := printf "forget_after = %q" .Values.forgetAfter }}
{{- $fleet := `[ \t]*["']?fleet["']?[ \t]*` }}
{{- $header := printf `(?m)^[ \t]*\[%s\].*$` $fleet }}
{{- $inline := printf `(?m)^%s=[ \t]*\{` $fleet }}
{{- if or (not .Values.forgetAfter) (regexMatch `(?m)^[^#\n]*\bforget_after["']?[ \t]*=` $text) }}
{{- $text }}
{{- else if regexMatch $header $text }}
{{- regexReplaceAll $header $text (printf "${0}\n%s" $setting) }}
{{- else if regexMatch $inline $text }}
{{- regexReplaceAll $inline $text (printf "${0} %s," $setting) }}
{{- else if regexMatch (printf `(?m)^%s\.` $fleet) $text }}
{{- printf "fleet.%s\n%s" $setting $text }}
{{- else }}
{{- printf "%s\n[fleet]\n%s\n" $text $setting }}
{{- end }}
{{- end }}

{{/* The entries of a ConfigMap with the files that the chart applies; empty if there are none. */}}
{{- define "weir.documents" -}}
{{- range $key, $text := pick .Values "limits" "requests" }}
{{- if contains "\x00" $text }}{{ fail (printf "%s: the file seems to be UTF-16; save it as UTF-8" $key) }}{{ end }}
{{- end }}
{{- $files := dict }}
{{- with (.Values.regions).file }}{{ $_ := set $files "regions" . }}{{ end }}
{{- if not (include "weir.followsSource" .) }}
{{- if .Values.limits }}{{ $_ := set $files "limits.toml" (include "weir.limitsFile" .) }}{{ end }}
{{- if and .Values.gate.enabled .Values.requests }}{{ $_ := set $files "requests.toml" .Values.requests }}{{ end }}
{{- end }}
{{- with $files }}{{ toYaml . }}{{ end }}
{{- end }}

{{/*
The name of that ConfigMap, and of the Job that applies what the fleet lacks. A Job cannot be changed, and a mounted
ConfigMap changes late, so other values give other names.
*/}}
{{- define "weir.documentsName" -}}
weir-limits-{{ list .Values .Chart.Version (.Files.Get "scripts/apply.sh") | toJson | sha256sum | trunc 8 }}
{{- end }}

{{/* The volumes with the files that a node file and a gate file refer to. */}}
{{- define "weir.volumesOfHostFiles" -}}
- name: machine-id
  hostPath: { path: /etc/machine-id, type: File }
{{- with .Values.gate.tlsSecret }}
- name: certificates
  secret:
    secretName: {{ toYaml . }}
    optional: true
    items: [{ key: tls.crt, path: default.crt }, { key: tls.key, path: default.key }]
{{- end }}
{{- with .Values.gate.headersSecret }}
- name: header-secrets
  secret: { secretName: {{ toYaml . }}, optional: true }
{{- end }}
{{- with .Values.extraVolumes }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}
