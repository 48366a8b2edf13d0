# Pushes the image and the chart of a release to the repository's registry. See docs/internals/releasing.md.
name: Publish

on:
  release:
    types: [published]

permissions:
  contents: read

jobs:
  # This job may write, so it runs no code from the repository or its dependencies.
  registry:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      TAG: ${{ github.event.release.tag_name }}
    steps:
      - name: Download the release
        run: |
          gh release download "$TAG" --pattern '*-image.tar' --pattern '*.tgz' --pattern 'SHA256SUMS*'
          [ -f SHA256SUMS.sigstore.json ] || { echo "The release has no signature." >&2 && exit 1; }
          sha256sum --check --ignore-missing SHA256SUMS
      - name: Sign in to the registry
        run: |
          echo "REGISTRY=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >> "$GITHUB_ENV"
          buildah login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<< "$GH_TOKEN"
          helm registry login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<< "$GH_TOKEN"
      # The chart comes last, because it names the image.
      - name: Push the images and the chart
        run: |
          buildah manifest create concord-kms
          for image in ./*-image.tar; do buildah manifest add concord-kms "docker-archive:$image"; done
          buildah manifest push --all concord-kms "docker://$REGISTRY/concord-kms:${TAG#v}"
          helm push "concord-kms-${TAG#v}.tgz" "oci://$REGISTRY/charts"
