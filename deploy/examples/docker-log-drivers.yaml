# One container for each of Docker's own log drivers. Start them with `docker compose -f docker-log-drivers.yaml up`.
# Start the node first, on the same host. A container that logs over TCP does not start without it.
#   logmesh run --listen forward+tcp://127.0.0.1:24224 --listen gelf+udp://127.0.0.1:12201 --listen syslog+tcp://127.0.0.1:5514
services:
  # Only this driver has acknowledgements. It waits for one after each line, so the node's fsync limits the rate.
  # It also waits after each 16 KiB of a longer line, so these pieces stay apart. Without fluentd-request-ack, they are joined.
  # Docker drops the lines that are unsent 10 s after a container exits. With fluentd-async, it drops them at once.
  fluentd:
    image: hello-world
    logging:
      driver: fluentd
      options:
        fluentd-address: 127.0.0.1:24224
        fluentd-request-ack: "true"
        fluentd-sub-second-precision: "true"
        tag: docker
  gelf:
    image: hello-world
    logging:
      driver: gelf
      options:
        gelf-address: udp://127.0.0.1:12201
  syslog:
    image: hello-world
    logging:
      driver: syslog
      options:
        syslog-address: tcp://127.0.0.1:5514
        syslog-format: rfc5424micro
        tag: "{{.Name}}"
