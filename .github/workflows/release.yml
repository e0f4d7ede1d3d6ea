name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    # The binaries link Debian's C libraries, whose archive has both architectures and their sources.
    container: golang:1.27-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory "$PWD"
      - run: apt-get update && apt-get upgrade -y
      - run: make govulncheck
      - run: make release VERSION="${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: dist/*/*
          if-no-files-found: error

  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: files
      - run: find files -type f -exec gh release create "$GITHUB_REF_NAME" --draft --prerelease="$CANDIDATE" --verify-tag --notes "See CHANGELOG.md." {} +
        env:
          CANDIDATE: ${{ contains(github.ref_name, '-') }}
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
