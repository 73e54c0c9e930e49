apiVersion: v2
name: logmesh
description: A peer-to-peer log store that collects the logs and the events of the cluster
version: 0.4.0
appVersion: 0.4.0
# The token of a pod names its host since 1.30.
kubeVersion: ">=1.30.0-0"
