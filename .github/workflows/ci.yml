name: CI
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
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
      - run: sudo env "PATH=$PATH" .ci/run
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: times
          path: build/times

  macos:
    runs-on: macos-15
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: pip install '.[pytest]' 'redis>=8.2' flask
      - run: tests/installation/first-steps.sh
      - run: pytest
        working-directory: examples/shop
