# Three hosts, four processes each, as on any cluster: every host the same. See README.md.
#
# The processes of a host share one network, as in a pod: what one of them calls 127.0.0.1 is its host. The
# network belongs to a container that does nothing (h1, h2, h3), so that every process can be killed and started
# again; kill the processes, never the host. A host's own name is its loopback, so that it finds itself also
# when it is cut off. It shares its line of /etc/hosts with `localhost`: of a network that is taken away, the
# engine deletes the lines that have one name.

x-process: &process
  image: ${ATOLL_IMAGE:-atoll:0.11.0}
  user: "65532:65532"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  restart: unless-stopped
  stop_grace_period: 30s

x-health: &health
  interval: 5s
  timeout: 3s
  retries: 3
  start_period: 15s

services:
  h1:
    <<: *process
    command: [atoll, idle]
    hostname: h1
    extra_hosts: ["h1 localhost:127.0.0.1"]
    networks: [ring]
    ports: ["127.0.0.1:7700:7700"]
  h1-membership:
    <<: *process
    command: [membership-svc, --config, /etc/atoll/membership.toml]
    network_mode: "service:h1"
    depends_on: [h1]
    environment:
      ATOLL_NAME: h1
      ATOLL_ADVERTISE__ROUTER: h1:7700
      ATOLL_ADVERTISE__STORAGE: h1:7710
      ATOLL_ADVERTISE__MEMBERSHIP: h1:7720
      ATOLL_ADVERTISE__WORKER: h1:7730
    volumes: ["h1:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7721"]
  h1-storage:
    <<: *process
    command: [storage-node, --config, /etc/atoll/storage.toml]
    network_mode: "service:h1"
    depends_on: {h1-membership: {condition: service_healthy}}
    secrets: [cluster_secret]
    volumes: ["h1:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7711"]
  h1-router:
    <<: *process
    command: [request-router, --config, /etc/atoll/router.toml]
    network_mode: "service:h1"
    depends_on: [h1-storage]
    volumes: ["h1:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7701"]
  h1-worker:
    <<: *process
    command: [anti-entropy-worker, --config, /etc/atoll/anti-entropy.toml]
    network_mode: "service:h1"
    depends_on: [h1-storage]
    volumes: ["h1:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7731"]

  h2:
    <<: *process
    command: [atoll, idle]
    hostname: h2
    extra_hosts: ["h2 localhost:127.0.0.1"]
    networks: [ring]
    ports: ["127.0.0.1:7800:7700"]
  h2-membership:
    <<: *process
    command: [membership-svc, --config, /etc/atoll/membership.toml]
    network_mode: "service:h2"
    depends_on: [h2]
    environment:
      ATOLL_NAME: h2
      ATOLL_ADVERTISE__ROUTER: h2:7700
      ATOLL_ADVERTISE__STORAGE: h2:7710
      ATOLL_ADVERTISE__MEMBERSHIP: h2:7720
      ATOLL_ADVERTISE__WORKER: h2:7730
    volumes: ["h2:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7721"]
  h2-storage:
    <<: *process
    command: [storage-node, --config, /etc/atoll/storage.toml]
    network_mode: "service:h2"
    depends_on: {h2-membership: {condition: service_healthy}}
    secrets: [cluster_secret]
    volumes: ["h2:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7711"]
  h2-router:
    <<: *process
    command: [request-router, --config, /etc/atoll/router.toml]
    network_mode: "service:h2"
    depends_on: [h2-storage]
    volumes: ["h2:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7701"]
  h2-worker:
    <<: *process
    command: [anti-entropy-worker, --config, /etc/atoll/anti-entropy.toml]
    network_mode: "service:h2"
    depends_on: [h2-storage]
    volumes: ["h2:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7731"]

  h3:
    <<: *process
    command: [atoll, idle]
    hostname: h3
    extra_hosts: ["h3 localhost:127.0.0.1"]
    networks: [ring]
    ports: ["127.0.0.1:7900:7700"]
  h3-membership:
    <<: *process
    command: [membership-svc, --config, /etc/atoll/membership.toml]
    network_mode: "service:h3"
    depends_on: [h3]
    environment:
      ATOLL_NAME: h3
      ATOLL_ADVERTISE__ROUTER: h3:7700
      ATOLL_ADVERTISE__STORAGE: h3:7710
      ATOLL_ADVERTISE__MEMBERSHIP: h3:7720
      ATOLL_ADVERTISE__WORKER: h3:7730
    volumes: ["h3:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7721"]
  h3-storage:
    <<: *process
    command: [storage-node, --config, /etc/atoll/storage.toml]
    network_mode: "service:h3"
    depends_on: {h3-membership: {condition: service_healthy}}
    secrets: [cluster_secret]
    volumes: ["h3:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7711"]
  h3-router:
    <<: *process
    command: [request-router, --config, /etc/atoll/router.toml]
    network_mode: "service:h3"
    depends_on: [h3-storage]
    volumes: ["h3:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7701"]
  h3-worker:
    <<: *process
    command: [anti-entropy-worker, --config, /etc/atoll/anti-entropy.toml]
    network_mode: "service:h3"
    depends_on: [h3-storage]
    volumes: ["h3:/var/lib/atoll", "./config:/etc/atoll:ro"]
    healthcheck:
      <<: *health
      test: [CMD, atoll, health, --process, "127.0.0.1:7731"]

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    profiles: [monitoring]
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus, --web.listen-address=0.0.0.0:9090]
    networks: [ring]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./prometheus/targets.yml:/etc/prometheus/targets.yml:ro
      - ../helm/atoll/rules:/etc/prometheus/rules:ro
      - prometheus:/prometheus

networks:
  ring: {}

volumes:
  h1: {}
  h2: {}
  h3: {}
  prometheus: {}

secrets:
  cluster_secret:
    file: ${ATOLL_SECRET_FILE:-./secrets/cluster_secret}
