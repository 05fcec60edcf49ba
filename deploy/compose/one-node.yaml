# One node with one drive: for tests and development. It keeps one copy of each object.
name: undercroft

services:
  undercroft:
    image: ${UNDERCROFT_IMAGE:-undercroft:0.5.0}
    command: [server, /data]
    environment:
      UNDERCROFT_ACCESS_KEY_ID: ${UNDERCROFT_ACCESS_KEY_ID:?choose an access key id}
      UNDERCROFT_SECRET_ACCESS_KEY: ${UNDERCROFT_SECRET_ACCESS_KEY:?make one with openssl rand -hex 20}
      # Names the store for `docker compose exec undercroft undercroft status` and `doctor`.
      UNDERCROFT_DATA: /data
      UNDERCROFT_CONSOLE_LISTEN: 0.0.0.0:9002
      UNDERCROFT_BUCKETS: ${UNDERCROFT_BUCKETS:-data}
    ports:
      - 127.0.0.1:9000:9000 # S3
      - 127.0.0.1:8000:8000 # tables
      - 127.0.0.1:9001:9001 # health and metrics, without credentials
      - 127.0.0.1:9002:9002 # the console
    volumes: ["data:/data"]
    init: true
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    stop_grace_period: 40s
    # Podman drops the health check of an OCI image.
    healthcheck: { test: [CMD, /usr/bin/undercroft, health], interval: 5s, timeout: 10s, start_period: 2m, retries: 3 }

volumes:
  data:
