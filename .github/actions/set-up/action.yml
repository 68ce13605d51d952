name: set-up
description: Installs the programs that `make test-tools` expects, Terraform and micromamba, in a container of Debian.
runs:
  using: composite
  steps:
    - name: Install Terraform
      shell: bash
      env:
        FILES: https://releases.hashicorp.com/terraform/1.11.4/terraform_1.11.4
      run: |
        cd "$(mktemp -d)"
        curl --fail --silent --show-error --remote-name-all "${FILES}_linux_amd64.zip" "${FILES}_SHA256SUMS"
        sha256sum --check --ignore-missing ./*_SHA256SUMS
        unzip ./*.zip terraform -d /usr/local/bin
    - name: Install micromamba
      shell: bash
      env:
        FILE: https://github.com/mamba-org/micromamba-releases/releases/download/2.9.0-0/micromamba-linux-64
      run: |
        cd "$(mktemp -d)"
        curl --fail --silent --show-error --location --remote-name-all "$FILE" "$FILE.sha256"
        sha256sum --check <<< "$(head -c 64 ./*.sha256)  micromamba-linux-64"
        install micromamba-linux-64 /usr/local/bin/micromamba
    - shell: bash
      run: git config --global --add safe.directory "$PWD"
