# The API and the page.
apiVersion: v1
kind: Service
metadata: {{- include "logmesh.metadata" (list . "") | nindent 2 }}
    app.kubernetes.io/component: member
spec:
  selector: {{- include "logmesh.selector" (list . "member") | nindent 4 }}
  ports:
    - { name: https, port: 3100, targetPort: api }
---
# This name resolves to all members. It includes those that are not ready, because a member is ready only after it has met another.
apiVersion: v1
kind: Service
metadata: {{- include "logmesh.metadata" (list . "-seeds") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "logmesh.selector" (list . "member") | nindent 4 }}
  ports:
    - { name: mesh, port: 7946, protocol: TCP }
    - { name: gossip, port: 7946, protocol: UDP }
