name: Toolchains
description: Python, Go, GCC and micromamba for the tests on Linux

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: actions/setup-go@v6
      with:
        go-version-file: benchmarks/campaign/checker/go.mod
        cache: false
    - uses: mamba-org/setup-micromamba@v3
    - shell: bash
      run: |
        micromamba create --yes --quiet --prefix "$RUNNER_TEMP/gcc" --channel conda-forge gcc=16
        echo "$RUNNER_TEMP/gcc/bin" >>"$GITHUB_PATH"
