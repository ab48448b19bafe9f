name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      # The tests of isolation and networks need root.
      - run: sudo env "PATH=$PATH" CI=true .ci/run

  portable:
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - os: macos-15
            tests: >-
              tests/common/platform/posix_contract.py tests/node/fs/test_confined.py tests/node/fs/test_files.py
              tests/common/storage -k "not Docker"
          - os: windows-2025
            tests: --noconftest tests/windows/inside --ignore tests/windows/inside/test_docker.py
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m pip install --editable ".[test]"
      - run: python -m pytest -rfEs ${{ matrix.tests }}
