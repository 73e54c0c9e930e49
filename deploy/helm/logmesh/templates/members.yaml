{{- $member := list . "member" -}}
apiVersion: apps/v1
kind: {{ eq .Values.shape "members" | ternary "DaemonSet" "StatefulSet" }}
metadata: {{- include "logmesh.metadata" (list . "") | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "logmesh.selector" $member | nindent 6 }}
  # An update restarts one member at a time, and lets it catch up before the next.
  minReadySeconds: 15
  template: {{- include "logmesh.pod" $member | nindent 4 }}
{{- if eq .Values.shape "forwarders" }}
  replicas: {{ int .Values.members.replicas }}
  serviceName: {{ include "logmesh.name" . }}-seeds
  # A member is ready only after it has met another.
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.members.storage }} } }
        {{- with .Values.members.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
---
# A drain leaves the pods of a DaemonSet alone, so only the StatefulSet has a budget.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "logmesh.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "logmesh.selector" $member | nindent 6 }}
{{- end }}
