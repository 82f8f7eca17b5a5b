# One small image with every binary of Atoll: `command` picks the process. Needs BuildKit.
#
#   docker build -f docker/Dockerfile -t atoll:0.7.0 .                  compiles everything
#   docker build -f docker/Dockerfile -t atoll:0.7.0 \
#     --target prebuilt --build-arg BIN_DIR=dist .                     packs static binaries from ./dist
#
# Both come out the same: static binaries on nothing, for a user that is not root. Both need what
# docker/supply_chain.py writes: the bill of materials, and the licences of others.
ARG RUST_IMAGE=rust:1.95-bookworm

# What both have besides binaries.
FROM scratch AS base
ARG VERSION=0.7.0
ARG REVISION=unknown
ARG SOURCE=https://atoll.example/source
LABEL org.opencontainers.image.title="Atoll" \
      org.opencontainers.image.description="An always-writeable, eventually consistent key-value store after Amazon's Dynamo" \
      org.opencontainers.image.source="${SOURCE}" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY docker/rootfs/etc/ /etc/
# A new volume takes over owner and mode of what it is mounted on.
COPY --chown=65532:65532 docker/rootfs/var/lib/atoll/ /var/lib/atoll/
# Not there? Run docker/supply_chain.py first: no image without the licences of what is in it.
COPY LICENSE \
     docker/rootfs/usr/share/doc/atoll/THIRD-PARTY.txt \
     docker/rootfs/usr/share/doc/atoll/atoll.cdx.json \
     /usr/share/doc/atoll/
ENV PATH=/usr/local/bin
WORKDIR /var/lib/atoll
USER 65532:65532
# Client API and its metrics, the Redis protocol, storage, membership, anti-entropy.
EXPOSE 7700 7701 7702 7710 7711 7720 7721 7730 7731
# Whichever processes run here; there is no shell and no curl to ask them with.
HEALTHCHECK --interval=5s --timeout=3s --start-period=15s --retries=3 \
    CMD ["/usr/local/bin/atoll", "health", "--local"]
CMD ["/usr/local/bin/atoll", "--help"]

FROM base AS prebuilt
ARG BIN_DIR=dist
COPY ${BIN_DIR}/atoll ${BIN_DIR}/membership-svc ${BIN_DIR}/storage-node ${BIN_DIR}/request-router ${BIN_DIR}/anti-entropy-worker /usr/local/bin/

# The downloaded crates and what has been compiled stay in cache mounts: a change of one file
# compiles what depends on it, with no layer per dependency to keep in step with the manifests.
FROM ${RUST_IMAGE} AS builder
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    RUSTFLAGS="-C target-feature=+crt-static" \
       docker/compile atoll membership-svc storage-node request-router anti-entropy-worker >/tmp/binaries \
    && xargs install -D -s -t /out </tmp/binaries \
    && /out/atoll version

FROM base AS runtime
COPY --from=builder /out/ /usr/local/bin/
