# Builds and publishes a release when a tag such as v0.6.0 is pushed. docs/contributing/releasing.md says
# which accounts and secrets it needs; nothing in this file has to be changed.
name: release
on:
  push:
    tags: ["v*"]
permissions: {}

jobs:
  test:
    uses: ./.github/workflows/nightly.yml
    permissions:
      contents: read

  build:
    strategy:
      matrix:
        include:
          - { runner: ubuntu-22.04, name: linux-amd64, parts: wheels compiled mypyc chart notes }
          - { runner: ubuntu-22.04-arm, name: linux-arm64, parts: compiled mypyc }
          - { runner: macos-15, name: macos-arm64, parts: provider }
          - { runner: ubuntu-24.04, name: image-amd64, parts: image }
          - { runner: ubuntu-24.04-arm, name: image-arm64, parts: image }
    runs-on: ${{ matrix.runner }}
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@a26af69be951a213d495a4c3e4e4022e16d87065 # v5.6.0
        with:
          python-version: "3.13"
      - run: make release ARGS="$PARTS --complete --tag $GITHUB_REF_NAME --repository $FILES --image $IMAGE"
        env:
          PARTS: ${{ matrix.parts }}
          FILES: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
          IMAGE: ghcr.io/${{ github.repository_owner }}/clusterlink
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.name }}
          path: dist
          if-no-files-found: error

  # The provider's bundle needs a C library that is at least as new as the one it was built with. This one has 2.28.
  provider:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container: almalinux:8
    permissions:
      contents: read
    steps:
      - run: dnf install --assumeyes binutils findutils git make python3.12
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - run: |
          git config --global --add safe.directory "$PWD"
          make release PYTHON=python3.12 ARGS="provider --complete --tag $GITHUB_REF_NAME"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: provider-${{ matrix.runner }}
          path: dist/*.zip*
          if-no-files-found: error

  publish:
    needs: [test, build, provider]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write # the release on GitHub
      packages: write # the image and the chart
      id-token: write # trusted publishing and signatures
      attestations: write
    env:
      GH_TOKEN: ${{ github.token }}
      REGISTRY: ghcr.io/${{ github.repository_owner }}
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@a26af69be951a213d495a4c3e4e4022e16d87065 # v5.6.0
        with:
          python-version: "3.13"
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: dist
          merge-multiple: true
          pattern: "!test-logs-*" # A part that failed and was run again has left its logs.
      - run: make release ARGS="checksums --tag $GITHUB_REF_NAME"

      # A registry for Terraform checks this signature, and the others are checked with `gh attestation verify`.
      - name: Sign the checksums of the provider
        env:
          KEY: ${{ secrets.PROVIDER_SIGNING_KEY }}
        run: |
          gpg --batch --import <<< "$KEY"
          gpg --batch --detach-sign dist/terraform-provider-clusterlink_*_SHA256SUMS
      - uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
        with:
          subject-path: dist/*

      - name: Publish the image and the chart
        id: image
        run: |
          registry="${REGISTRY,,}"
          for program in "buildah login --authfile $HOME/.docker/config.json" "helm registry login"; do
            $program --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<< "$GH_TOKEN"
          done
          buildah manifest create clusterlink
          for archive in dist/*.oci.tar; do
            buildah manifest add clusterlink "oci-archive:$archive"
          done
          buildah manifest push --all --authfile "$HOME/.docker/config.json" --digestfile digest \
            clusterlink "docker://$registry/clusterlink:${GITHUB_REF_NAME#v}"
          helm push dist/clusterlink-*.tgz "oci://$registry/charts"
          echo "name=$registry/clusterlink" >> "$GITHUB_OUTPUT"
          echo "digest=$(cat digest)" >> "$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true

      # PyPI never takes a file back, so it comes after everything else that can fail.
      - name: Publish the wheels and the release
        run: |
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "$GITHUB_REF_NAME" \
            --notes-file "dist/clusterlink-${GITHUB_REF_NAME#v}.md" dist/*
          .venv-release/bin/uv publish --trusted-publishing always dist/*.whl
          gh release edit "$GITHUB_REF_NAME" --draft=false
