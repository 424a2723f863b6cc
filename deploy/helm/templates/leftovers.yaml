{{- /*
Removes the Jobs and ConfigMaps that apply.yaml made for other values. Helm compares an upgrade only with the last
successful one, so those of a failed upgrade would stay for ever. Each gets an empty hook of the same name: Helm
deletes the object to make room for the hook, and then the hook.
*/}}
{{- $current := include "weir.documentsName" . }}
{{- range $kind, $names := include "weir.installed" . | fromJson }}
{{- range $name := $names }}
{{- if and (regexMatch "^weir-limits-[0-9a-f]{8}$" $name) (ne $name $current) }}
---
apiVersion: {{ eq $kind "Job" | ternary "batch/v1" "v1" }}
kind: {{ $kind }}
metadata: {{- include "weir.metadata" (list $ $name) | nindent 2 }}
  {{- include "weir.hook" (list "post-install,post-upgrade,post-delete" 3) | nindent 2 }}
{{- if eq $kind "Job" }}
spec:
  # It is complete without a pod.
  completions: 0
  template:
    spec:
      {{- include "weir.pod" $ | nindent 6 }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - name: none
          {{- include "weir.image" (list $ $.Values.image) | nindent 10 }}
          command: ["true"]
          securityContext: {{- include "weir.unprivileged" 65528 | nindent 12 }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
