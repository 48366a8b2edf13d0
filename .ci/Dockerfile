# The machine of the GitHub workflows.
FROM rust:1.100-bookworm
# The tests need a newer Node than Debian's.
COPY --from=node:26-bookworm-slim /usr/local /usr/local
COPY --from=mambaorg/micromamba:2.9.0 /bin/micromamba /usr/local/bin/micromamba
# scripts/release needs these packages. scripts/install-test-tools installs those of the tests.
RUN apt-get update && apt-get install --yes --no-install-recommends fakeroot libcap2-bin mmdebstrap python3 rpm skopeo umoci
# packaging/build needs the compiler's own llvm-profdata, and conda-forge's can be a version behind.
RUN rustup component add llvm-tools
# The checkout belongs to the runner's user.
RUN git config --system safe.directory '*'
