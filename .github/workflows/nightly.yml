name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long-tier:
    uses: ./.github/workflows/tests.yml
    with:
      long: true
