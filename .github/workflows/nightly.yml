# Runs the tests of all tiers: every night, on request, and before a release is published.
name: nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
  workflow_call:
permissions: {}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]
    runs-on: ubuntu-24.04
    # Tests create networks, mount file systems and build the image, which needs privileges.
    container:
      image: python:3.11-bookworm
      options: --init --shm-size=1g --privileged
    timeout-minutes: 240
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
          fetch-depth: 0 # A test runs the last release.
      - uses: ./.github/actions/set-up
      - run: make test-tools
      - run: make test-all REQUIRE_PROGRAMS=1 SHARD=${{ matrix.part }}/16
        env:
          CLUSTERLINK_TEST_SEED: ${{ github.run_number }}000
          CLUSTERLINK_TEST_EFFORT: 10
      - if: failure() || cancelled()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: test-logs-${{ matrix.part }}
          path: test-logs
