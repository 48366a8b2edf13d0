name: Tests

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
    inputs:
      long:
        description: Run the long tier instead of the other two
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.long && 360 || 90 }}
    # The long tier takes longer than one job may, so four jobs share its steps.
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(inputs.long && '[1, 2, 3, 4]' || '[1]') }}
    env:
      CONCORD_RELEASED_PROGRAMS: ${{ github.workspace }}/target/released-programs
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The long tier installs from this repository with `cargo install --git`.
          fetch-depth: 0
      - name: Download the released servers
        run: .ci/download-released-programs "$CONCORD_RELEASED_PROGRAMS"
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Turn off swap, which the chart's nodes refuse
        run: sudo swapoff --all
      - name: Run the default and integration tiers
        if: ${{ !inputs.long }}
        run: .ci/in-container .ci/run
      - name: Run the long tier
        if: ${{ inputs.long }}
        run: scripts/test --long --list | split --number r/${{ matrix.part }}/4 | xargs .ci/in-container scripts/test --long
