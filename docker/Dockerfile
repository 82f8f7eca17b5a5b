# One small image with every binary of Atoll: `command` picks the process. Needs BuildKit.
#
#   docker build -f docker/Dockerfile -t atoll:0.11.0 .                  compiles everything
#   docker build -f docker/Dockerfile -t atoll:0.11.0 \
#     --target prebuilt --build-arg BIN_DIR=dist .                     packs static binaries from ./dist
#
# Both contain static binaries on an empty base, for a user that is not root, with the licences and the
# bill of materials. The first needs only Docker. Before the second, run docker/supply_chain.py.
ARG RUST_IMAGE=rust:1.100-bookworm

# What both have besides binaries.
FROM scratch AS base
ARG VERSION=0.11.0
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
COPY LICENSE /usr/share/doc/atoll/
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
# If these are missing, run docker/supply_chain.py.
COPY docker/rootfs/usr/share/doc/atoll/THIRD-PARTY.txt \
     docker/rootfs/usr/share/doc/atoll/atoll.cdx.json \
     /usr/share/doc/atoll/
COPY ${BIN_DIR}/atoll ${BIN_DIR}/membership-svc ${BIN_DIR}/storage-node ${BIN_DIR}/request-router ${BIN_DIR}/anti-entropy-worker /usr/local/bin/

# The downloaded crates and what has been compiled stay in cache mounts: a change of one file
# compiles what depends on it, with no layer per dependency to keep in step with the manifests.
FROM ${RUST_IMAGE} AS builder
# The Cargo profile. `dist` adds link-time optimization, and uses docker/atoll.profdata if that exists.
ARG BUILD_PROFILE=release
ARG TARGETARCH
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry,id=atoll-registry-${TARGETARCH} \
    --mount=type=cache,target=/src/target,id=atoll-target-${TARGETARCH} \
    docker/supply_chain.py /out/doc \
    && RUSTFLAGS="-C target-feature=+crt-static" \
       docker/compile atoll membership-svc storage-node request-router anti-entropy-worker >/tmp/binaries \
    && xargs install -D -s -t /out/bin </tmp/binaries \
    && /out/bin/atoll version

FROM base AS runtime
COPY --from=builder /out/doc/ /usr/share/doc/atoll/
COPY --from=builder /out/bin/ /usr/local/bin/
