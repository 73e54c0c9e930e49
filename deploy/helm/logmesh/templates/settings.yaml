{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace (print (include "logmesh.name" .) "-member") }}
{{- if ne (dig "data" "shape" .Values.shape $installed) .Values.shape }}
{{- fail "a release cannot change its shape, because the new members would not have the logs; install a second release" }}
{{- end }}
{{- range $role := include "logmesh.roles" . | splitList "," }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "logmesh.metadata" (list $ (print "-" $role)) | nindent 2 }}
data:
  shape: {{ $.Values.shape }}
  logmesh.toml: | {{- include "logmesh.toml" (list $ $role) | trim | nindent 4 }}
{{- end }}
