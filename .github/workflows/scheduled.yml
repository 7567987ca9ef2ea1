# All that a run of ci.yml leaves out. docs/CONTRIBUTING.md describes it.
name: Scheduled

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    uses: ./.github/workflows/ci.yml
    with:
      parts: 1 2 3 4 5 6 7 8

  others:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: no memory cgroup
            command: make systemd-test VARIANT=no-memory
          - name: Debian package
            command: make package-test
          - name: fuzzers
            command: make fuzz FUZZ=600
          # Each run has seeds of its own, and a repeated attempt has the same ones.
          - name: fresh seeds
            command: make simulate RELEASE=1 SEEDS=2000 FROM=$((100000000 + GITHUB_RUN_NUMBER * 2000))
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      # Making the file system of a virtual machine needs the right to mount.
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - run: ${{ matrix.command }}
      - name: Keep the inputs that a fuzzer has found
        if: failure() && matrix.name == 'fuzzers'
        uses: actions/upload-artifact@v4
        with:
          name: fuzzer-findings
          path: tools/fuzz/found/
