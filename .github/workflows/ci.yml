# SPDX-License-Identifier: Apache-2.0
name: CI
on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
permissions:
  contents: read
jobs:
  lane:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container: # Debian, as root, with the right to make network namespaces
      image: golang:1.26-bookworm
      options: --privileged --init
    env:
      LANE: >-
        ${{ github.event_name == 'schedule' && 'nightly' ||
        (github.event_name == 'pull_request' || github.ref_name == 'main') && 'full' || 'quick' }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests build the releases from the history
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run "$LANE"
      - if: failure()
        run: git ls-files --others '*/testdata/fuzz/*' | xargs -r tail -v -n +1
  vulnerabilities:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          check-latest: true
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 work
