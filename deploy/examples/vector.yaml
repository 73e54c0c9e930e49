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
    # Vector 0.57 and later refuse a label that is only a template. For these versions, enable the next line. It turns
    # that check off for this sink, which is harmless while host and file come from Vector and not from the lines.
    # dangerously_allow_unconfined_template_resolution: true
    out_of_order_action: accept
    acknowledgements: { enabled: true }
