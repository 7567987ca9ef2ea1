name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # Debian 12 with Rust. The tests of containers and networks need root and a /tmp that is not
      # an overlay file system.
      image: rust:1.95-bookworm
      options: --privileged --init
      volumes: [/tmp]
    env:
      CARGO_TARGET_DIR: /var/cache/rutter-target
    steps:
      - uses: actions/checkout@v4
      - run: rustup component add clippy rustfmt
      # The peers of the comparisons come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: |
            /usr/local/cargo/registry
            /var/cache/rutter-target
          key: rust-1.95-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
          restore-keys: rust-1.95-
      - run: .ci/run

  # A user's first run: the default build, no privileges and no micromamba.
  container:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1.95-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v4
      - run: make test
