{{- if not .Values.priorityClassName -}}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "logmesh.clusterName" . }}
  {{- include "logmesh.labels" . | nindent 2 }}
description: Lets Logmesh run on hosts whose memory is fully requested.
value: 1000000
{{- end }}
