# Puts a pool of gateways between the proxy and the four nodes:
# docker compose -f four-nodes.yaml -f proxy.yaml -f gateways.yaml up -d --scale gateway=3
services:
  gateway:
    image: ${UNDERCROFT_IMAGE:-undercroft:0.5.0}
    command: [serve]
    environment:
      UNDERCROFT_ACCESS_KEY_ID: ${UNDERCROFT_ACCESS_KEY_ID:?choose an access key id}
      UNDERCROFT_SECRET_ACCESS_KEY: ${UNDERCROFT_SECRET_ACCESS_KEY:?make one with openssl rand -hex 20}
      UNDERCROFT_JOIN_SECRET: ${UNDERCROFT_JOIN_SECRET:?gateways need it at each start}
      UNDERCROFT_JOIN: grpc://node1:7400,grpc://node2:7400,grpc://node3:7400,grpc://node4:7400
      UNDERCROFT_EPHEMERAL: "true"
      UNDERCROFT_META: /tmp/meta
      # The server puts the container's address in place of this host.
      UNDERCROFT_NODE_URL: grpc://0.0.0.0:7400
      UNDERCROFT_CONSOLE_LISTEN: 0.0.0.0:9002
      UNDERCROFT_TRUSTED_PROXY: 172.30.90.2
    # The keyring stays in memory. /data is unused, and would otherwise leave an anonymous volume behind.
    tmpfs: [/tmp, /data]
    deploy:
      replicas: 2
    init: true
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    stop_grace_period: 40s
    # Podman drops the health check of an OCI image.
    healthcheck: { test: [CMD, /usr/bin/undercroft, health], interval: 5s, timeout: 10s, start_period: 2m, retries: 3 }
  proxy:
    volumes: ["./Caddyfile.gateways:/etc/caddy/Caddyfile:ro"]
