# Puts the four nodes behind one address: docker compose -f four-nodes.yaml -f proxy.yaml up
x-behind-proxy: &behind-proxy
  environment:
    UNDERCROFT_TRUSTED_PROXY: 172.30.90.2

services:
  node1: *behind-proxy
  node2: *behind-proxy
  node3: *behind-proxy
  node4: *behind-proxy
  proxy:
    image: caddy:2
    ports: ["127.0.0.1:9000:9000", "127.0.0.1:8000:8000", "127.0.0.1:9002:9002"]
    volumes: ["./Caddyfile:/etc/caddy/Caddyfile:ro"]
    networks:
      default:
        ipv4_address: 172.30.90.2
    restart: unless-stopped

networks:
  default:
    ipam:
      config:
        # The nodes get addresses from the upper half, so none takes the proxy's.
        - subnet: 172.30.90.0/24
          ip_range: 172.30.90.128/25
          gateway: 172.30.90.1
