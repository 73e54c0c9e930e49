# Three nodes on one machine. Run `make image`, then `docker compose --file deploy/compose.yaml up`, and open the link that
# it prints. The ports 3101 and 3102 lead to the other two nodes.
#
# The nodes require tokens, but have no TLS, so their ports are published on 127.0.0.1 only. Read manual/guides/security.md
# before you change that.
name: logmesh

x-container: &container
  image: ${LOGMESH_IMAGE:-localhost/logmesh:0.4.0}
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-node: &node
  <<: *container
  restart: unless-stopped
  # A stopping node has 30 seconds to hand over its newest records.
  stop_grace_period: 45s
  depends_on:
    secret: { condition: service_completed_successfully }
  environment:
    LOGMESH_HTTP: 0.0.0.0:3100
    LOGMESH_HTTP_AUTH: tokens
    LOGMESH_HTTP_INSECURE: "true"
    LOGMESH_SECRET_FILE: /etc/logmesh/secret
    LOGMESH_SEEDS: 172.29.46.11:7946,172.29.46.12:7946,172.29.46.13:7946

services:
  # Creates the mesh secret at the first start.
  secret:
    <<: *container
    command: keygen --out secret --if-missing
    network_mode: none
    volumes: ["secret:/var/lib/logmesh"]
  a:
    <<: *node
    command: run --name a --mesh 172.29.46.11:7946
    networks: { default: { ipv4_address: 172.29.46.11 } }
    ports: ["127.0.0.1:3100:3100"]
    volumes: ["data-a:/var/lib/logmesh", "secret:/etc/logmesh:ro"]
  b:
    <<: *node
    command: run --name b --mesh 172.29.46.12:7946
    networks: { default: { ipv4_address: 172.29.46.12 } }
    ports: ["127.0.0.1:3101:3100"]
    volumes: ["data-b:/var/lib/logmesh", "secret:/etc/logmesh:ro"]
  c:
    <<: *node
    command: run --name c --mesh 172.29.46.13:7946
    networks: { default: { ipv4_address: 172.29.46.13 } }
    ports: ["127.0.0.1:3102:3100"]
    volumes: ["data-c:/var/lib/logmesh", "secret:/etc/logmesh:ro"]
  # Prints a link that signs an admin in. `docker compose run --rm sign-in` prints a new one.
  sign-in:
    <<: *container
    command: token create --name compose --right admin --expires 1d --wait 1m --link http://127.0.0.1:3100
    environment:
      LOGMESH_URL: 172.29.46.11:3100
      LOGMESH_TOKEN_FILE: /var/lib/logmesh/admin.token
    depends_on: [a, b, c]
    # The link must not reach the log files of the host.
    logging: { driver: none }
    volumes: ["data-a:/var/lib/logmesh:ro"]

networks:
  default:
    ipam:
      config: [{ subnet: 172.29.46.0/24 }]

volumes: { secret: {}, data-a: {}, data-b: {}, data-c: {} }
