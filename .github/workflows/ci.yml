# Not yet run on a hosted service; actionlint accepts it.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      # It has npx and a C compiler. The tests mount file systems, trace nodes, and need a real file system in /tmp.
      image: node:26-trixie
      options: --privileged --init --shm-size=2g
      volumes: [/tmp]
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests run earlier releases from the history.
          fetch-depth: 0
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  deno-compile:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: node:26-trixie
      options: --privileged --init --shm-size=2g
      volumes: [/tmp]
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
      - run: .ci/install
      - name: Build with deno compile, and fail if the build falls back to the launcher
        run: |
          npx -y deno@2.9.11 task compile --output /tmp/dust | tee /tmp/compile.log
          grep -q 'with deno compile$' /tmp/compile.log
      - run: npx -y deno@2.9.11 task test:executable
        env:
          TEST_EXECUTABLE: /tmp/dust
          TEST_EXPECTED_SKIPS: needs the launcher
