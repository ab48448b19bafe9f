name: Nightly

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      lanes: ${{ steps.list.outputs.lanes }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - id: list
        run: echo "lanes=$(python3 -m scripts.lanes --json)" >>"$GITHUB_OUTPUT"

  lane:
    needs: list
    runs-on: ubuntu-24.04
    # With the set-up. The lanes of Ray's releases repeat two other lanes.
    timeout-minutes: ${{ (matrix.lane == 'oldest' || matrix.lane == 'newest') && 80 || 40 }}
    strategy:
      fail-fast: false
      matrix:
        lane: ${{ fromJSON(needs.list.outputs.lanes) }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - name: Free disk space, since a runner may have only 14 GB
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet
      - run: sudo env "PATH=$PATH" CI=true scripts/test.sh --lane "$LANE"
        env:
          LANE: ${{ matrix.lane }}

  upgrade-pause:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: sudo env "PATH=$PATH" CI=true scripts/setup.sh --test
      - run: sudo env "PATH=$PWD/.venv/bin:$PATH" python -m benchmarks.rolling_upgrade

  hunt:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: sudo env "PATH=$PATH" CI=true scripts/setup.sh --lane runs
      - run: sudo env "PATH=$PWD/.venv/bin:$PATH" python -m scripts.hunt --minutes 60
