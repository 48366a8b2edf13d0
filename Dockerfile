# The image of kmsd and kmsctl. scripts/package assembles the same image without a container engine.
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
# The commit that the programs report. The build cannot read it from Git, because .dockerignore excludes .git.
ARG CONCORD_COMMIT
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    AWS_LC_SYS_NO_JITTER_ENTROPY=0 \
    cargo build --locked --profile dist --package kms-server --bin kmsd --package kms-cli --bin kmsctl \
    && packaging/check-entropy target/dist/kmsd target/dist/kmsctl \
    && mkdir /programs && cp target/dist/kmsd target/dist/kmsctl /programs

# The programs need glibc, as do the PKCS#11 modules of HSM vendors.
FROM debian:bookworm-slim
# A capability that is permitted but not effective lets kmsd start in a container that lacks it.
RUN --mount=from=build,source=/programs,target=/programs \
    apt-get update && apt-get install --yes --no-install-recommends ca-certificates libcap2-bin \
    && rm -rf /var/lib/apt/lists/* \
    && install /programs/kmsd /programs/kmsctl /usr/local/bin \
    && setcap cap_ipc_lock=+p /usr/local/bin/kmsd \
    && echo 'kmsd:x:65532:65532::/var/lib/concord:/usr/sbin/nologin' >> /etc/passwd \
    && echo 'kmsd:x:65532:' >> /etc/group \
    && install --directory --owner 65532 --group 65532 --mode 700 /var/lib/concord
LABEL org.opencontainers.image.title="Concord KMS" org.opencontainers.image.licenses="Apache-2.0"
USER 65532:65532
WORKDIR /var/lib/concord
ENTRYPOINT ["kmsd"]
CMD ["run", "--config", "/etc/concord/kmsd.toml"]
