name: Internet

on:
  schedule:
    - cron: "43 3 * * 2" # images, generators and package indexes change without a commit here
  workflow_dispatch:

permissions:
  contents: read

jobs:
  internet:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - run: sudo git config --system --add safe.directory "$PWD"
      - run: sudo env "PATH=$PATH" make accept SUITE=internet
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs
          path: bin/accept/internet
