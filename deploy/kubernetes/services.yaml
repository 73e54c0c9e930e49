# The API for Grafana and shippers: https://logmesh.logmesh.svc:3100
apiVersion: v1
kind: Service
metadata:
  name: logmesh
spec:
  selector: { app.kubernetes.io/name: logmesh }
  ports:
    - { name: https, port: 3100, targetPort: https }
---
# This name resolves to all nodes. It includes those that are not ready, because a node is ready only after it has met another.
apiVersion: v1
kind: Service
metadata:
  name: logmesh-seeds
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: logmesh }
  ports:
    - { name: mesh, port: 7946, protocol: TCP }
    - { name: gossip, port: 7946, protocol: UDP }
