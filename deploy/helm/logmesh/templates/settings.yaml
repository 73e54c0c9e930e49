{{- range $role := include "logmesh.roles" . | splitList "," }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "logmesh.metadata" (list $ (print "-" $role)) | nindent 2 }}
data:
  logmesh.toml: | {{- include "logmesh.toml" (list $ $role) | trim | nindent 4 }}
{{- end }}
