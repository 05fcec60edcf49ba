# Lists instead of strings, flags before the folder, no named volume, and mc as the health check.
services:
  s3:
    image: minio/minio
    command: ["server", "--console-address", ":9090", "--quiet", "/data"]
    environment:
      - MINIO_ROOT_USER=test-user
      - MINIO_ROOT_PASSWORD=test-password
      - MINIO_BROWSER=off
    ports:
      - "127.0.0.1:19000:9000"
    healthcheck:
      test: ["CMD", "mc", "ready", "local"]
