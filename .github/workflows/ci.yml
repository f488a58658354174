name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  stage:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        stage: [site, check, lint, race, releases, test, slow]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the releases are built from their commits
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      # Root installs packages, and creates the network namespaces and mounts of the chaos tests.
      - name: Run the stage
        run: sudo env "PATH=$PATH" CI=true .ci/run ${{ matrix.stage }}
