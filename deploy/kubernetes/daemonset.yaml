apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: logmesh
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: logmesh }
  # An update restarts one node at a time, and lets it catch up before the next.
  updateStrategy:
    rollingUpdate: { maxUnavailable: 1 }
  minReadySeconds: 30
  template:
    metadata:
      labels: { app.kubernetes.io/name: logmesh }
      annotations: { kubectl.kubernetes.io/default-container: logmesh }
    spec:
      serviceAccountName: logmesh
      priorityClassName: logmesh
      enableServiceLinks: false
      # A stopping node serves for 5 more seconds, and then has 30 to hand over its newest records.
      terminationGracePeriodSeconds: 50
      nodeSelector: { kubernetes.io/os: linux }
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # containerd lets the group root read the logs of pods.
        supplementalGroups: [0]
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        # The kubelet creates the data directory for root, and fsGroup does not apply to a hostPath.
        - name: own-data
          image: docker.io/library/busybox:1.37
          command: [chown, "65532:65532", /var/lib/logmesh]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [CHOWN] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/logmesh }
      containers:
        - name: logmesh
          image: logmesh
          args:
            - run
            - --collect
            - --name=$(NODE_NAME)
            - --mesh=$(POD_IP):7946
            - --seed=logmesh-seeds:7946
            - --secret-file=/etc/logmesh/mesh/secret
            - --http=0.0.0.0:3100
            - --tls-cert=/etc/logmesh/tls/tls.crt
            - --tls-key=/etc/logmesh/tls/tls.key
            - --auth=tokens
          env:
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            # The kubelet evicts pods below 10 % of free space, and below 15 % on the disk with the images.
            - { name: LOGMESH_STORE_DISK_RESERVE, value: "16%" }
            - { name: LOGMESH_STOP_DELAY, value: 5s }
            # Copies go to different zones. In a mesh that had no zones, this moves data once.
            - { name: LOGMESH_KUBERNETES_ZONE_LABEL, value: topology.kubernetes.io/zone }
            # Commands in `kubectl exec` use these three.
            - { name: LOGMESH_URL, value: "https://localhost:3100" }
            - { name: LOGMESH_CA, value: /etc/logmesh/tls/tls.crt }
            - { name: LOGMESH_TOKEN_FILE, value: /var/lib/logmesh/admin.token }
          ports:
            - { name: https, containerPort: 3100 }
            - { name: mesh, containerPort: 7946, protocol: TCP }
            - { name: gossip, containerPort: 7946, protocol: UDP }
          # The probes need no token. A node has ten minutes to open its store.
          startupProbe:
            httpGet: { path: /live, port: https, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /live, port: https, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /ready, port: https, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/logmesh }
            - { name: pod-logs, mountPath: /var/log/pods, readOnly: true }
            - { name: mesh, mountPath: /etc/logmesh/mesh, readOnly: true }
            - { name: tls, mountPath: /etc/logmesh/tls, readOnly: true }
      volumes:
        # A DaemonSet cannot claim a volume for each pod. This directory outlives the pod. Its name differs from that of the
        # Debian package, so that a host can have both.
        - name: data
          hostPath: { path: /var/lib/logmesh-kubernetes, type: DirectoryOrCreate }
        - name: pod-logs
          hostPath: { path: /var/log/pods, type: Directory }
        - name: mesh
          secret: { secretName: logmesh-mesh, defaultMode: 0440 }
        - name: tls
          secret: { secretName: logmesh-tls, defaultMode: 0440 }
