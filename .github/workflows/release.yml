name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  build:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: scripts/setup.sh
      - run: .venv/bin/python -m hatchling build --target wheel
      - name: Check that the tag names the wheel's version
        run: ls "dist/orch-${GITHUB_REF_NAME#v}-py3-none-any.whl"
      - run: .venv/bin/python -m scripts.docs.website
      - uses: actions/upload-artifact@v6
        with:
          name: wheel
          path: dist
      - uses: actions/upload-artifact@v6
        with:
          name: site
          path: build/manual/site
