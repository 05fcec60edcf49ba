# A shell that makes buckets as folders, a health check in bash, and a second service with mc.
services:
  s3:
    image: minio/minio
    entrypoint: sh
    command: -c 'mkdir -p /data/made && exec minio server /data --console-address :9001'
    environment:
      MINIO_ROOT_USER: admin@example.com
      MINIO_ROOT_PASSWORD: test password
    ports:
      - "9000:9000"
    healthcheck:
      test: ["CMD", "timeout", "5", "bash", "-c", ":> /dev/tcp/127.0.0.1/9000 && mc ready local"]
  setup:
    image: minio/mc
    entrypoint: >
      /bin/sh -ec "
      until /usr/bin/mc alias set s3 http://localhost:9000 admin@example.com 'test password'; do sleep 1; done;
      mc mb --ignore-existing s3/made s3/shown;
      mc anonymous set download s3/shown;
      mc version enable s3/made;
      "
