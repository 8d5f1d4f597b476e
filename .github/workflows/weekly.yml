# What takes too long for each change: the tests for a release, fresh seeds, and ARM.
name: Weekly
on:
  schedule:
    - cron: "17 2 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/stages.yml
    with:
      stages: '["other-systems release-interpreted", "release-compiled", "release-containers", "release-alone"]'
      timeout-minutes: 90

  # The README's first steps on a real ARM processor.
  compose-on-arm:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - run: timeout 900 docker compose up -d
      - name: Try the cluster
        shell: bash
        run: |
          on_node() { docker compose exec -T node-1 "$@"; }
          on_node trivet --version | grep -F "(compiled)"
          on_node redis-cli -c set greeting hello | grep -Fx OK
          # With fused multiply-add, the last digits would differ from these, which x86 gives.
          on_node redis-cli -c geoadd places 2.35 48.85 Paris
          on_node redis-cli -c geopos places Paris | grep -Fx 48.84999911645039106
      - run: docker run --rm trivet demo --seed 1
      - run: docker run --rm trivet simulate --seconds 300
      - run: docker compose logs
        if: failure()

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
