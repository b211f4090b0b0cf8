# The checks that a hosted runner can make. .ci/run has all that guard main.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # vulnerabilities are found between commits too

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the test of released links reads each release's commit
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - run: make test lint-go

  protoactor: # a module of its own, which make test does not reach
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - run: make test-protoactor

  state: # the libraries for Node.js and Python, on PostgreSQL, MySQL and MariaDB
    runs-on: ubuntu-latest
    container: golang:1.27-bookworm # make installs the databases and the drivers from Debian
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - run: git config --global --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v2 # for MySQL, and the current Django and FastAPI
      - run: make test-state

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: go install golang.org/x/vuln/cmd/govulncheck@v1.10.0
      - name: Check the modules that users import
        run: |
          govulncheck ./...
          while read -r module; do
            govulncheck -C "$module" ./...
          done <test/compat/modules.txt
