name: full

on:
  schedule:
    - cron: '17 3 * * *'
  push:
    tags: ['v*']
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stage:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        stage: [lint, test, cluster, gvisor, upgrade, interop, race, chaos, packages]
        include:
          - {runner: ubuntu-24.04, stage: lint-scripts}
          - {runner: ubuntu-24.04, stage: fuzz}
          - {runner: ubuntu-24.04, stage: vuln}
    uses: ./.github/workflows/stage.yml
    with:
      runner: ${{ matrix.runner }}
      stage: ${{ matrix.stage }}
      full: true
