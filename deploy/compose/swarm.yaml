# A Swarm stack of three nodes with a drive each, and a pool of gateways. Any one node may be lost.
# docs/start/containers.md has the labels and secrets that it needs.
#
# Swarm names the volumes after the stack. Deploy a new stack as undercroft-swarm, because the volumes undercroft_node1
# and so on belong to four-nodes.yaml. Never rename an existing stack: under another name it starts empty.

x-environment: &environment
  UNDERCROFT_ACCESS_KEY_ID_FILE: /run/secrets/undercroft-access-key-id
  UNDERCROFT_SECRET_ACCESS_KEY_FILE: /run/secrets/undercroft-secret-access-key
  UNDERCROFT_JOIN_SECRET_FILE: /run/secrets/undercroft-join-secret
  UNDERCROFT_JOIN: grpc://node1:7400,grpc://node2:7400,grpc://node3:7400
  UNDERCROFT_NODE_LISTEN: 0.0.0.0:7400
  UNDERCROFT_CONSOLE_LISTEN: 0.0.0.0:9002

x-server: &server
  # Set either UNDERCROFT_IMAGE, or REGISTRY for REGISTRY/undercroft. Swarm cannot nest one variable in another.
  image: ${REGISTRY:-}${UNDERCROFT_IMAGE:-/undercroft:0.5.0}
  command: [serve]
  secrets:
    - { source: undercroft-access-key-id, uid: "65532", mode: 0400 }
    - { source: undercroft-secret-access-key, uid: "65532", mode: 0400 }
    - { source: undercroft-join-secret, uid: "65532", mode: 0400 }
  init: true
  read_only: true
  cap_drop: [ALL]
  stop_grace_period: 40s

x-node: &node
  <<: *server
  # Swarm gives a name only to a healthy container, and the nodes need each other's names to become healthy.
  healthcheck: { disable: true }

x-node-deploy: &node-deploy
  endpoint_mode: dnsrr
  restart_policy: { condition: any, delay: 3s }

# A label keeps each node on the host that has its volume. For a trial, one host may have all three labels.
services:
  node1:
    <<: *node
    environment:
      <<: *environment
      UNDERCROFT_DATA: /data
      UNDERCROFT_NODE_URL: grpc://node1:7400
    volumes: ["node1:/data"]
    deploy:
      <<: *node-deploy
      placement: { constraints: [node.labels.undercroft1 == true] }
  node2:
    <<: *node
    environment:
      <<: *environment
      UNDERCROFT_DATA: /data
      UNDERCROFT_NODE_URL: grpc://node2:7400
    volumes: ["node2:/data"]
    deploy:
      <<: *node-deploy
      placement: { constraints: [node.labels.undercroft2 == true] }
  node3:
    <<: *node
    environment:
      <<: *environment
      UNDERCROFT_DATA: /data
      UNDERCROFT_NODE_URL: grpc://node3:7400
    volumes: ["node3:/data"]
    deploy:
      <<: *node-deploy
      placement: { constraints: [node.labels.undercroft3 == true] }

  # Swarm routes to a gateway once its health check passes, and replaces one that fails it.
  gateway:
    <<: *server
    environment:
      <<: *environment
      UNDERCROFT_EPHEMERAL: "true"
      UNDERCROFT_META: /tmp/meta
      # The server puts the container's address in place of this host.
      UNDERCROFT_NODE_URL: grpc://0.0.0.0:7400
    healthcheck: { test: [CMD, /usr/bin/undercroft, health], interval: 5s, timeout: 10s, start_period: 2m, retries: 3 }
    # Every host of the swarm opens this port on all its addresses.
    ports: ["9000:9000"]
    # The keyring stays in memory. /data is unused, and would otherwise get an anonymous volume.
    volumes:
      - { type: tmpfs, target: /tmp }
      - { type: tmpfs, target: /data }
    deploy:
      replicas: 2
      restart_policy: { condition: any, delay: 3s }
      update_config: { order: start-first, parallelism: 1, delay: 10s, failure_action: rollback }
      rollback_config: { order: start-first }

secrets:
  undercroft-access-key-id: { external: true }
  undercroft-secret-access-key: { external: true }
  undercroft-join-secret: { external: true }

volumes:
  node1:
  node2:
  node3:
