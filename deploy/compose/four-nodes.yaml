# Four nodes with a drive each. They form one cluster that tolerates the loss of any one node.
name: undercroft

x-environment: &environment
  UNDERCROFT_ACCESS_KEY_ID: ${UNDERCROFT_ACCESS_KEY_ID:?choose an access key id}
  UNDERCROFT_SECRET_ACCESS_KEY: ${UNDERCROFT_SECRET_ACCESS_KEY:?make one with openssl rand -hex 20}
  # An empty value withdraws the secret once the cluster has formed.
  UNDERCROFT_JOIN_SECRET: ${UNDERCROFT_JOIN_SECRET?make one with openssl rand -hex 32}
  UNDERCROFT_JOIN: grpc://node1:7400,grpc://node2:7400,grpc://node3:7400,grpc://node4:7400
  # With true, empty volumes never become a new cluster.
  UNDERCROFT_JOIN_ONLY: ${UNDERCROFT_JOIN_ONLY:-false}
  UNDERCROFT_NODE_LISTEN: 0.0.0.0:7400
  UNDERCROFT_CONSOLE_LISTEN: 0.0.0.0:9002
  UNDERCROFT_DATA: /data

x-node: &node
  image: ${UNDERCROFT_IMAGE:-undercroft:0.5.0}
  command: [serve]
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 40s
  # Podman drops the health check of an OCI image.
  healthcheck: { test: [CMD, /usr/bin/undercroft, health], interval: 5s, timeout: 10s, start_period: 2m, retries: 3 }

# No node may depend on the health of another: the first one is ready only after all have started.
services:
  node1:
    <<: *node
    environment:
      <<: *environment
      UNDERCROFT_NODE_URL: grpc://node1:7400
      UNDERCROFT_S3_URL: http://127.0.0.1:9010
      UNDERCROFT_TABLES_URL: http://127.0.0.1:8010
    ports: ["127.0.0.1:9010:9000", "127.0.0.1:8010:8000", "127.0.0.1:9011:9001", "127.0.0.1:9012:9002"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    environment:
      <<: *environment
      UNDERCROFT_NODE_URL: grpc://node2:7400
      UNDERCROFT_S3_URL: http://127.0.0.1:9020
      UNDERCROFT_TABLES_URL: http://127.0.0.1:8020
    ports: ["127.0.0.1:9020:9000", "127.0.0.1:8020:8000", "127.0.0.1:9021:9001", "127.0.0.1:9022:9002"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    environment:
      <<: *environment
      UNDERCROFT_NODE_URL: grpc://node3:7400
      UNDERCROFT_S3_URL: http://127.0.0.1:9030
      UNDERCROFT_TABLES_URL: http://127.0.0.1:8030
    ports: ["127.0.0.1:9030:9000", "127.0.0.1:8030:8000", "127.0.0.1:9031:9001", "127.0.0.1:9032:9002"]
    volumes: ["node3:/data"]
  node4:
    <<: *node
    environment:
      <<: *environment
      UNDERCROFT_NODE_URL: grpc://node4:7400
      UNDERCROFT_S3_URL: http://127.0.0.1:9040
      UNDERCROFT_TABLES_URL: http://127.0.0.1:8040
    ports: ["127.0.0.1:9040:9000", "127.0.0.1:8040:8000", "127.0.0.1:9041:9001", "127.0.0.1:9042:9002"]
    volumes: ["node4:/data"]

volumes:
  node1:
  node2:
  node3:
  node4:
