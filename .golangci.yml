# SPDX-License-Identifier: Apache-2.0
#
# .ci/run applies these linters to the lines that have changed since the commit that added this file, in tests too.
version: "2"
linters:
  enable: [copyloopvar, errorlint, nolintlint, unconvert]
  disable: [govet, staticcheck, unused] # .ci/run applies go vet and staticcheck to all lines
  settings:
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    presets: [std-error-handling]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
