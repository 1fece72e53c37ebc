name: change

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: change-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  stage:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        stage: [lint, test, cluster, gvisor, upgrade, interop, race, chaos]
        include:
          - {runner: ubuntu-24.04, stage: lint-scripts}
    uses: ./.github/workflows/stage.yml
    with:
      runner: ${{ matrix.runner }}
      stage: ${{ matrix.stage }}
