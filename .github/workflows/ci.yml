# SPDX-License-Identifier: Apache-2.0
name: CI
on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch: # a maintainer starts the lane release
permissions:
  contents: read
env:
  LANE: >-
    ${{ github.event_name == 'schedule' && 'nightly' || github.event_name == 'workflow_dispatch' && 'release' ||
    (github.event_name == 'pull_request' || github.ref_name == 'main') && 'full' || 'quick' }}
  RESULTS: /tmp/results
  # Modules; compiled packages; linters and released programs.
  CACHES: |
    /go/pkg/mod
    ~/.cache/go-build
    ~/.cache/evensong
jobs:
  plan:
    runs-on: ubuntu-latest
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        run: echo "steps=$(.ci/run steps "$LANE" | jq -Rc 'split(" ")')" >>"$GITHUB_OUTPUT"
  step:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.plan.outputs.steps) }}
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container: # Debian, as root, with the right to make network namespaces
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # tests build the releases from the history
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v3
      - uses: actions/cache/restore@v6
        with:
          path: ${{ env.CACHES }}
          key: ${{ matrix.step }}-${{ github.sha }}
          restore-keys: ${{ matrix.step }}-
      - run: .ci/run ${{ matrix.step }}
      - uses: actions/cache/save@v6
        if: github.event_name != 'workflow_dispatch' && github.ref_name == 'main' # more copies would evict each other
        with:
          path: ${{ env.CACHES }}
          key: ${{ matrix.step }}-${{ github.sha }}
      - name: Keep the failing inputs as a patch
        if: failure()
        run: |
          git ls-files --others '*/testdata/fuzz/*' | xargs -r git add --intent-to-add
          git diff | tee "$RESULTS/${{ matrix.step }}.patch"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: results-${{ matrix.step }}
          path: ${{ env.RESULTS }}
          if-no-files-found: ignore
  skips:
    needs: step
    if: always() # a skipped job would count as passed
    runs-on: ubuntu-latest
    steps:
      - run: test "${{ needs.step.result }}" = success
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          path: ${{ env.RESULTS }}
          merge-multiple: true
      - run: .ci/run skips "$LANE"
  next-go: # the README's tests, because Go 1.27 has another implementation of encoding/json
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: go test work
  vulnerabilities:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          check-latest: true
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 work
