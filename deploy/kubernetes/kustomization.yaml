# One node on each host of a cluster. ../manual/start/installing.md lists the steps.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: logmesh
resources: [access.yaml, services.yaml, daemonset.yaml]
images:
  - name: logmesh
    # Replace this with the name under which you have pushed the image.
    newName: localhost/logmesh
    newTag: 0.4.0
