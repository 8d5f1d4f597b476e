# Runs stages of tests/run.py as parallel jobs. Trivet is compiled once for all of them.
name: Stages
on:
  workflow_call:
    inputs:
      stages:
        description: A JSON list. Each item has the stages of one job, separated by spaces.
        type: string
        required: true
      timeout-minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  wheels:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make wheel
      - uses: actions/upload-artifact@v6
        with:
          name: wheels
          path: build/wheels

  stage:
    needs: wheels
    strategy:
      fail-fast: false
      matrix:
        stages: ${{ fromJSON(inputs.stages) }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.timeout-minutes }}
    steps:
      - uses: actions/checkout@v6
        with:
          # Tests install the releases from the history.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/download-artifact@v7
        with:
          name: wheels
          path: build/wheels
      # It installs what the machine lacks, so it runs as root; sudo alone would forget the Python of setup-python.
      - run: sudo env "PATH=$PATH" .ci/run ${{ matrix.stages }}
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: times ${{ matrix.stages }}
          path: build/times
