# Not run: the tests cannot install Vector.
# Vector sends files with Loki's protocol. Start it with `vector --config vector.yaml`.
sources:
  files:
    type: file
    include: [/var/log/*.log]

sinks:
  logmesh:
    type: loki
    inputs: [files]
    endpoint: http://127.0.0.1:3100
    # auth: { strategy: bearer, token: TOKEN }
    encoding: { codec: text }
    labels: { job: varlogs, host: "{{ host }}", filename: "{{ file }}" }
    out_of_order_action: accept
    acknowledgements: { enabled: true }
