# On top of compose.yaml: clients need an API key, hosts sign their messages, and every port uses TLS.
#
#   docker compose -f docker/compose.yaml -f docker/compose.secure.yaml up -d
#
# docker/make-secrets makes the files. A folder is mounted, not single files, so that changes are seen while
# everything runs.

x-peer: &peer
  ATOLL_PEER_AUTH__MODE: hmac
  ATOLL_PEER_AUTH__KEYS_FILE: /run/atoll/peer-keys
  ATOLL_TLS__CERT_FILE: /run/atoll/tls.crt
  ATOLL_TLS__KEY_FILE: /run/atoll/tls.key
  ATOLL_TLS__CA_FILE: /run/atoll/ca.crt
  # Health checks read it as well.
  ATOLL_TLS__METRICS: "true"
  # For `atoll` in the containers.
  ATOLL_ENDPOINT: https://localhost:7700
  ATOLL_CA_FILE: /run/atoll/ca.crt

# Services that only other hosts connect to.
x-inner: &inner
  environment: *peer
  volumes: ["${ATOLL_HOST_SECRETS:-./secrets/host}:/run/atoll:ro"]

# Services that clients connect to: routers, and storage nodes for partition-aware clients.
x-door: &door
  environment:
    <<: *peer
    ATOLL_AUTH__MODE: keys
    ATOLL_AUTH__KEYS_FILE: /run/atoll/keys.json
  volumes: ["${ATOLL_HOST_SECRETS:-./secrets/host}:/run/atoll:ro"]

# Containers that hold a host's network, and check its processes as the image does.
x-host: &host
  environment:
    ATOLL_TLS__METRICS: "true"
    ATOLL_CA_FILE: /run/atoll/ca.crt
  volumes: ["${ATOLL_HOST_SECRETS:-./secrets/host}/ca.crt:/run/atoll/ca.crt:ro"]

services:
  h1: *host
  h1-membership: *inner
  h1-storage: *door
  h1-router: *door
  h1-worker: *inner
  h2: *host
  h2-membership: *inner
  h2-storage: *door
  h2-router: *door
  h2-worker: *inner
  h3: *host
  h3-membership: *inner
  h3-storage: *door
  h3-router: *door
  h3-worker: *inner

  prometheus:
    volumes:
      - ./prometheus/prometheus.secure.yml:/etc/prometheus/prometheus.yml:ro
      - ${ATOLL_HOST_SECRETS:-./secrets/host}/ca.crt:/etc/prometheus/ca.crt:ro
