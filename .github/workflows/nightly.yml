# What takes too long for each change: the variants of `make test-release`, and a search with fresh seeds.
name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-release:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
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
      # It installs what the machine lacks, so it runs as root; sudo alone would forget the Python of the last step.
      - run: sudo env "PATH=$PATH" .ci/run release
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: times
          path: build/times

  fresh-seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: pip install .
      # The log names each seed that fails, and has the timeline of the first.
      - run: trivet simulate --seconds 2400 --keep-going
