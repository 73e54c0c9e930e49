# Not run: the tests replay the requests of Grafana with this header, but do not start it.
# Grafana reads a mesh as a Loki data source. Copy this file to /etc/grafana/provisioning/datasources/, and set
# LOGMESH_TOKEN in Grafana's environment. deploy/manual/guides/grafana.md has all steps.
apiVersion: 1

datasources:
  - name: Logmesh
    uid: logmesh
    type: loki
    access: proxy
    # The name must be in the node's certificate. On Kubernetes, use https://logmesh.logmesh.svc:3100.
    url: https://logs.example.com:3100
    jsonData:
      httpHeaderName1: Authorization
      # Shows the rules of the mesh under Alerting. To edit them there, the token also needs the right alert.
      manageAlerts: true
      # Remove this and tlsCACert if Grafana's host already trusts the certificate.
      tlsAuthWithCACert: true
    secureJsonData:
      httpHeaderValue1: Bearer $LOGMESH_TOKEN
      tlsCACert: |
        -----BEGIN CERTIFICATE-----
        Replace these three lines with the node's tls.crt.
        -----END CERTIFICATE-----
