# On top of compose.yaml, with or without compose.secure.yaml: routers also speak the Redis protocol, two ports above HTTP.
#
#   docker compose -f docker/compose.yaml -f docker/compose.redis.yaml up -d
#
# Sentinel clients are given the published ports. Remove ATOLL_REDIS__ADVERTISE if they run in the Compose network instead.

services:
  h1:
    ports: ["127.0.0.1:7702:7702"]
  h1-router:
    environment:
      ATOLL_REDIS__LISTEN: 0.0.0.0:7702
      ATOLL_REDIS__ADVERTISE: localhost:7702
  h2:
    ports: ["127.0.0.1:7802:7702"]
  h2-router:
    environment:
      ATOLL_REDIS__LISTEN: 0.0.0.0:7702
      ATOLL_REDIS__ADVERTISE: localhost:7802
  h3:
    ports: ["127.0.0.1:7902:7702"]
  h3-router:
    environment:
      ATOLL_REDIS__LISTEN: 0.0.0.0:7702
      ATOLL_REDIS__ADVERTISE: localhost:7902
