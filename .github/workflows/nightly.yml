# What takes too long for each change: all tests with all their cases and seeds, and a search with fresh seeds.
name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/stages.yml
    with:
      stages: '["nightly-interpreted", "nightly-compiled", "nightly-alone"]'
      timeout-minutes: 300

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
