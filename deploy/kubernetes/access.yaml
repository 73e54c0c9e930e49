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
# Each node watches the pods of its host for their labels.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: logmesh
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: logmesh
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: logmesh }
subjects:
  - { kind: ServiceAccount, name: logmesh }
