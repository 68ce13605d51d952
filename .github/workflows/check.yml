# Checks and tests every pull request, and main after a merge.
name: check
on:
  pull_request:
  push:
    branches: [main]
permissions: {}
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    # `make test-tools` installs packages of Debian. The test of the systemd unit needs privileges to mount.
    container:
      image: python:3.11-bookworm
      options: --init --shm-size=1g --privileged
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
          fetch-depth: 0 # A test runs the last release.
      - uses: ./.github/actions/set-up
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: test-logs
          path: test-logs

  # The gateway with real brokers and clients, on the oldest and the newest Python.
  gateway:
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"]
    runs-on: ubuntu-24.04
    container:
      image: python:${{ matrix.python }}-bookworm
      options: --init
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/set-up
      - run: make test-tools PYTHON=python${{ matrix.python }}
      - run: .ci/gateway python${{ matrix.python }} tests/unit/gateway tests/switchover
