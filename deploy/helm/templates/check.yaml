{{- /* Checks the files in the values with Weir's own programs, before anything changes. */}}
{{- $events := "pre-install,pre-upgrade" }}
{{- $ratelimit := and .Values.ratelimit.enabled .Values.ratelimit.files }}
{{- /* The user's own Secrets, each with the key that it must have. */}}
{{- $secrets := dict }}
{{- with .Values.zookeeper.existingSecret }}{{ $_ := set $secrets "zookeeper" (list . "password") }}{{ end }}
{{- with and .Values.ratelimit.enabled .Values.ratelimit.existingSecret }}{{ $_ := set $secrets "ratelimit" (list . "secret") }}{{ end }}
{{- with (.Values.console).existingSecret }}{{ $_ := set $secrets "console" (list . "token") }}{{ end }}
{{- $apiSecret := include "weir.apiSecret" . }}
{{- with and $apiSecret .Values.gate.api.existingSecret }}{{ $_ := set $secrets "api" (list . "token") }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "weir.metadata" (list . "weir-check") | nindent 2 }}
  {{- include "weir.hook" (list $events 0) | nindent 2 }}
data:
  {{- /* The limits are also there as the user wrote them, so that errors have the right line numbers. */}}
  {{- dict "limits" .Values.limits "requests" .Values.requests | toYaml | nindent 2 }}
  {{- if .Values.limits }}{{ dict "limits-with-forgetAfter" (include "weir.limitsFile" .) | toYaml | nindent 2 }}{{ end }}
  {{- with (.Values.regions).file }}{{ dict "regions" . | toYaml | nindent 2 }}{{ end }}
  {{- include "weir.hostFiles" . | nindent 2 }}
  {{- if $apiSecret }}
  token: This text stands in for the Secret that the chart makes after the check.
  {{- end }}
{{- with $ratelimit }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "weir.metadata" (list $ "weir-check-ratelimit") | nindent 2 }}
  {{- include "weir.hook" (list $events 0) | nindent 2 }}
data: {{- toYaml . | nindent 2 }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "weir.metadata" (list . "weir-check") | nindent 2 }}
  {{- include "weir.hook" (list $events 1) | nindent 2 }}
spec:
  backoffLimit: 0
  # Helm keeps a hook that has failed, also after `helm uninstall`.
  ttlSecondsAfterFinished: 3600
  template:
    spec:
      {{- include "weir.podOnHost" . | nindent 6 }}
      restartPolicy: Never
      {{- with include "weir.groupOfKeys" . }}{{ nindent 6 . }}{{ end }}
      # It looks for the interfaces of one host.
      hostNetwork: true
      containers:
        - name: check
          {{- include "weir.image" (list . .Values.image) | nindent 10 }}
          workingDir: /values
          command:
            - bash
            - -c
            - {{ .Files.Get "scripts/check.sh" | toJson }}
            - check
            {{- range $variable, $secret := $secrets }}
            - {{ $variable }}={{ join "/" $secret }}
            {{- end }}
          env:
            {{- /* `default-route` is no name to look for. */}}
            {{- $interfaces := .Values.node.interfaces }}
            - { name: INTERFACES, value: {{ kindIs "string" $interfaces | ternary "" (join " " $interfaces) | quote }} }
            {{- with include "weir.xdpMode" . }}
            - { name: WEIR_XDP_MODE, value: {{ . }} }
            {{- end }}
            - { name: HEADERS_SECRET, value: {{ .Values.gate.headersSecret | default "" | quote }} }
            - { name: FLEET_SECRET, value: {{ include "weir.fleetSecretName" . | quote }} }
            - { name: WEIR_SECRET_FILE, value: /etc/weir/fleet/fleet.secret }
            {{- range $variable, $secret := $secrets }}
            - name: {{ $variable }}
              valueFrom: { secretKeyRef: { name: {{ first $secret | quote }}, key: {{ last $secret }}, optional: true } }
            {{- end }}
          securityContext: {{- include "weir.unprivileged" 65531 | nindent 12 }}
            seLinuxOptions: { type: spc_t }
          volumeMounts:
            - { name: config, mountPath: /values, readOnly: true }
            - { name: fleet-secret, mountPath: /etc/weir/fleet, readOnly: true }
            - { name: machine-id, mountPath: /etc/machine-id, readOnly: true }
            {{- if .Values.gate.tlsSecret }}
            - { name: certificates, mountPath: /etc/weir/certificates, readOnly: true }
            {{- end }}
            {{- if .Values.gate.headersSecret }}
            - { name: header-secrets, mountPath: /etc/weir/secrets, readOnly: true }
            {{- end }}
            {{- if $apiSecret }}
            - { name: api-token, mountPath: /etc/weir/api, readOnly: true }
            {{- end }}
            {{- with concat .Values.node.extraVolumeMounts .Values.gate.extraVolumeMounts | uniq }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- if $ratelimit }}
        - name: ratelimit
          {{- include "weir.image" (list . .Values.ratelimit.image) | nindent 10 }}
          command: [ratelimit, -config_dir, /ratelimit.files, "-merge_domain_configs={{ .Values.ratelimit.env.MERGE_DOMAIN_CONFIG | default false }}"]
          securityContext: {{- include "weir.unprivileged" 65532 | nindent 12 }}
          volumeMounts:
            - { name: ratelimit, mountPath: /ratelimit.files, readOnly: true }
        {{- end }}
      volumes:
        - name: config
          configMap: { name: weir-check }
        - name: fleet-secret
          secret: { secretName: {{ include "weir.fleetSecretName" . | quote }}, optional: true }
        {{- if $ratelimit }}
        - name: ratelimit
          configMap: { name: weir-check-ratelimit }
        {{- end }}
        {{- if $apiSecret }}
        - name: api-token
          {{- if $secrets.api }}
          secret: { secretName: {{ quote $apiSecret }}, optional: true }
          {{- else }}
          configMap: { name: weir-check }
          {{- end }}
        {{- end }}
        {{- include "weir.volumesOfHostFiles" . | nindent 8 }}
