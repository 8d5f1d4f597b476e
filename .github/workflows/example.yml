# Tests the application in examples/shop against a cluster whose primary is killed. Copy this for your own application:
# there, `.[pytest]` is the path or the `git+https` address of Trivet with `[pytest]` behind it.
name: Example
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: pip install '.[pytest]' flask redis
      - run: pytest
        working-directory: examples/shop
