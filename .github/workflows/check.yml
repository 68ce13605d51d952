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
    # Debian has Chromium as a package, which `.ci/run` installs for the tests of the console.
    container:
      image: python:3.11-bookworm
      options: --init --shm-size=1g
    timeout-minutes: 45
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - name: Install Terraform
        env:
          FILES: https://releases.hashicorp.com/terraform/1.11.4/terraform_1.11.4
        run: |
          cd "$(mktemp -d)"
          curl --fail --silent --show-error --remote-name-all "${FILES}_linux_amd64.zip" "${FILES}_SHA256SUMS"
          sha256sum --check --ignore-missing ./*_SHA256SUMS
          unzip ./*.zip terraform -d /usr/local/bin
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: test-logs
          path: test-logs
