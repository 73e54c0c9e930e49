{{- if eq .Values.shape "forwarders" -}}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "logmesh.metadata" (list . "-forwarder") | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "logmesh.selector" (list . "forwarder") | nindent 6 }}
  updateStrategy:
    {{- if .Values.forwarders.standby }}
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
    {{- else }}
    rollingUpdate: { maxSurge: 0, maxUnavailable: 1 }
    {{- end }}
  minReadySeconds: 10
  template: {{- include "logmesh.pod" (list . "forwarder") | nindent 4 }}
{{- end }}
