name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      slice:
        description: The slice to run. Leave it empty for the stalest.

permissions:
  contents: read

concurrency: nightly

jobs:
  slice:
    runs-on: ${{ vars.NIGHTLY_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 360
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
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the tools
        run: sudo .ci/install-tools
      # The journals say which slice is next, and which seeds have failed.
      - uses: actions/cache/restore@v4
        with:
          path: .cache/qualify/*/journal
          key: journals-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: journals-
      - name: Run the slice
        env:
          SLICE: ${{ inputs.slice }}
        run: sudo env "PATH=$PATH" "JAVA_HOME=$JAVA_HOME" make nightly ONLY="$SLICE"
      - name: Give root's files to the runner
        if: always()
        run: sudo chown -R "$(id -u)" .
      - uses: actions/cache/save@v4
        if: always()
        with:
          path: .cache/qualify/*/journal
          key: journals-${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: logs
          path: |
            .cache/qualify
            **/testdata/fuzz
          include-hidden-files: true
