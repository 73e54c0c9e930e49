apiVersion: v1
kind: Namespace
metadata:
  name: logmesh
  labels:
    # The stricter levels forbid hostPath volumes.
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: logmesh
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: logmesh
description: Lets Logmesh run on hosts whose memory is fully requested.
value: 1000000
---
# Each node watches the pods of its host for their labels, and can read the zone of its host.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: logmesh
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [watch]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: logmesh
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: logmesh }
subjects:
  - { kind: ServiceAccount, name: logmesh }
