name: CI
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/stages.yml
    with:
      stages: '["quick", "lint site", "long-interpreted", "long-compiled", "long-containers endurance"]'
      timeout-minutes: 60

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

  windows:
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"]
    runs-on: windows-2025
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      # The python.exe of a virtual environment is only a launcher, and the tests must meet it.
      - run: python -m venv .venv
      - run: .venv/Scripts/pip install --editable ".[windows-test]"
      - run: .venv/Scripts/python -m pytest --numprocesses=3 --dist=loadfile --up-to=long
