name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1" # new vulnerabilities are found in old code, and versions reach their end of life

permissions:
  contents: read

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the promises are checked against the released commits
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: sudo git config --system --add safe.directory "$PWD"
      # The tests of real agents need root. Ubuntu has no package of Chromium's headless shell, but the runner has Chrome.
      - run: sudo env "PATH=$PATH" CHROMIUM=google-chrome .ci/run

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: make govulncheck

  default-versions:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - run: make test PKG=./engine/build/detect RUN=TestDefaultsAreSupported ARGS="-today=$(date -u +%F)"
