# Fluent Bit sends files with the Forward protocol. Start it with `fluent-bit --config fluent-bit.yaml`.
# The node: logmesh run --listen forward+tcp://127.0.0.1:24224
# Tested by hand with version 5.1.1.
pipeline:
  inputs:
    - name: tail
      path: /var/log/*.log
      path_key: filename
      tag: varlogs
      db: positions.db
  filters:
    # The protocol does not name the sender. This field becomes the label host.
    - name: record_modifier
      match: "*"
      record: host ${HOSTNAME}
  outputs:
    - name: forward
      match: "*"
      host: 127.0.0.1
      port: 24224
      require_ack_response: true
      retry_limit: no_limits
