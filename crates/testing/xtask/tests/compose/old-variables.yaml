# An old form: its own entry point and port, /export, the former names of the keys, and the image's health check.
version: "3"
services:
  storage:
    image: minio/minio
    entrypoint: minio server --address :9100 /export
    environment:
      MINIO_ACCESS_KEY: integration
      MINIO_SECRET_KEY: integration-secret
    ports:
      - "9100:9100"
    volumes:
      - storage:/export
volumes:
  storage:
