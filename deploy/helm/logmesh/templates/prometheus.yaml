{{- define "logmesh.monitor" -}}
{{ include "logmesh.metadata" . }}
  {{- with (first .).Values.prometheus.labels }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{- if .Values.prometheus.enabled }}
{{- $job := print .Release.Namespace "/" (include "logmesh.name" .) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "logmesh.monitor" (list . "") | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "logmesh.selector" (list . "member") | nindent 6 }}
  endpoints:
    - port: https
      scheme: https
      interval: 30s
      authorization:
        credentials: { name: {{ include "logmesh.secret" (list . "tokens") | quote }}, key: prometheus }
      tlsConfig:
        serverName: {{ include "logmesh.service" . }}
        ca:
          {{- with include "logmesh.caConfigMap" . }}
          configMap: { name: {{ quote . }}, key: ca.crt }
          {{- else }}
          secret: { name: {{ include "logmesh.secret" (list . "tls") | quote }}, key: ca.crt }
          {{- end }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $job }} }
{{- if eq .Values.shape "forwarders" }}
---
# Forwarders have a job of their own, because each describes itself as a mesh of one.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "logmesh.monitor" (list . "-forwarder") | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "logmesh.selector" (list . "forwarder") | nindent 6 }}
  podMetricsEndpoints:
    - port: api
      interval: 30s
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $job }}-forwarder }
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "logmesh.monitor" (list . "") | nindent 2 }}
spec:
  {{- .Files.Get "prometheus-rules.yaml" | replace `job="logmesh"` (printf `job=~"%s(-forwarder)?"` $job) | fromYaml | toYaml | nindent 2 }}
{{- end }}
