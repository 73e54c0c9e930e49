# deploy/manual/start/kubernetes.md explains the chart.

# For the `condition` of a parent chart.
enabled: true

# forwarders: a StatefulSet of members stores the logs, and a forwarder on each host collects them.
# members: a member on each host does both. An installed release cannot change its shape.
shape: forwarders

image:
  # Replace this with the name under which you have pushed the image.
  repository: localhost/logmesh
  # The version of the chart if empty.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Store the events of the cluster.
events: true
# Store each namespace in the tenant of the same name.
namespaceTenants: false
# Forget a member or a forwarder that is away, if its host has been deleted or replaced. Logs that only it had are lost.
forgetDeletedHosts: false
# The label of hosts that names their zone. Copies go to different zones. Zones are ignored if this is empty.
zoneLabel: topology.kubernetes.io/zone

# Any settings of deploy/logmesh.toml, such as `collect: {multiline: auto}`. Forwarders get the sections collect, forward and
# limits, node.log and node.log_format. http.token_files adds to the chart's tokens. The section mesh is fixed at the
# installation; `logmesh set` changes these settings later.
settings: {}

# For all objects and their pods.
commonLabels: {}
# For all pods.
podAnnotations: {}
# These four are for all pods, and can also stand below members and forwarders. A key replaces that of the chart, and "" removes
# it. The pods of a DaemonSet must run as root.
podLabels: {}
affinity: {}
podSecurityContext: {}
securityContext: {}
# The account of the members. forwarders.serviceAccount is that of the forwarders. The chart gives each its rights.
serviceAccount: { create: true, name: "", annotations: {} }

members:
  # These five apply only to the StatefulSet. An upgrade cannot change storage and storageClass.
  replicas: 3
  storage: 20Gi
  # The default class if empty.
  storageClass: ""
  # The time in which a member that is scaled away must move its data. Other stops take seconds.
  leaveSeconds: 3600
  # Instead of the chart's constraint for zoneLabel.
  topologySpreadConstraints: []
  resources:
    requests: { cpu: 100m, memory: 512Mi }
    limits: { memory: 2Gi }
  # These go into the pods unchanged. Without tolerations, a DaemonSet tolerates all taints.
  nodeSelector: {}
  tolerations: []
  annotations: {}
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []

forwarders:
  # In an update, start the new pod before the old one stops. On a full host, this preempts another pod.
  standby: true
  # Settings for forwarders alone, such as `node: {cores: 1}`.
  settings: {}
  resources:
    requests: { cpu: 20m, memory: 128Mi }
    limits: { memory: 1Gi }
  # As for members.
  nodeSelector: {}
  tolerations: []
  annotations: {}
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []

# The pods of a DaemonSet keep their data in NAMESPACE/RELEASE below this directory of their host.
hostPath: /var/lib/logmesh-helm
# An existing class. If this is empty, the chart creates one that lets its pods preempt ordinary ones.
priorityClassName: ""
clusterDomain: cluster.local
# Set this if the first address of a pod is an IPv6 address.
ipv6: false

# helm: the rendering contains the Secrets. job: a job creates the missing ones in the cluster.
# auto: job if Helm cannot see the cluster, as with Argo CD and `helm template`.
createSecrets: auto
# The chart creates each Secret that is not named here, and keeps it.
existingSecrets:
  # With the key secret, from `logmesh keygen`.
  mesh: ""
  # With the keys admin, grafana, prometheus and push, each a random text of at least 20 characters.
  tokens: ""
  # With the keys tls.crt, tls.key and ca.crt.
  tls: ""

tls:
  # Further DNS names for the certificate.
  names: []
  # Lets cert-manager issue the certificate, such as `{kind: ClusterIssuer, name: internal}`.
  issuerRef: {}
  # With an issuer or an existing certificate: a ConfigMap with the key ca.crt. Without it, forwarders mount that key of the
  # certificate's Secret, which lets the kubelets of all hosts read the whole Secret.
  caConfigMap: ""

networkPolicy:
  enabled: true
  # The peers that may use the API and the metrics, as in the field `from` of a NetworkPolicy. All may if this is empty.
  clients: []

# A job that runs `logmesh apply` after each installation and upgrade. deploy/manual/guides/applying.md explains it.
apply:
  # An existing ConfigMap with the files. There is no job if this is empty.
  configMap: ""
  # An existing Secret. Its keys are the variables to which the files refer.
  secret: ""
  owner: helm
  # Any of --prune, --take-over and --yes.
  flags: []

# Monitors and rules for the Prometheus operator.
prometheus:
  enabled: false
  # The labels by which your Prometheus selects them.
  labels: {}

# A data source for Grafana's sidecar.
grafana:
  enabled: false
  # The namespace that the sidecar watches. That of the release if empty.
  namespace: ""
  labels: { grafana_datasource: "1" }
