# Four drives in MinIO's notation.
services:
  minio:
    image: minio/minio
    command: minio server /data{1...4}
    environment:
      MINIO_ROOT_USER: erasure
      MINIO_ROOT_PASSWORD: erasure-secret
    ports:
      - "9000:9000"
    volumes:
      - one:/data1
      - two:/data2
      - three:/data3
      - four:/data4
    healthcheck:
      test: ["CMD", "curl", "--fail", "--silent", "http://127.0.0.1:9000/minio/health/ready"]
volumes:
  one:
  two:
  three:
  four:
