name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      parts:
        description: The parts of the slow tests, in place of the one that the commit chooses
        type: string
        required: true

permissions:
  contents: read

# The runs on main, also the scheduled ones, take turns, because each passes its failed parts on.
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      # Debian 12 with Rust. The tests of containers and networks need root and a /tmp that is not
      # an overlay file system.
      image: rust:1.100-bookworm
      options: --privileged --init
      volumes: [/tmp]
    env:
      CARGO_TARGET_DIR: /var/cache/rutter-target
      XDG_STATE_HOME: /var/lib/ci
      PARTS: ${{ inputs.parts }}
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
          key: rust-1.100-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
          restore-keys: rust-1.100-
      - name: Recall the parts that have failed on main
        uses: actions/cache/restore@v4
        with:
          path: /var/lib/ci/rutter/failed-parts
          key: failed-parts-refs/heads/main-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: failed-parts-refs/heads/main-
      - name: Recall the parts that have failed in this pull request
        if: github.event_name == 'pull_request'
        uses: actions/cache/restore@v4
        with:
          path: /var/lib/ci/rutter/failed-parts
          key: failed-parts-${{ github.ref }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: failed-parts-${{ github.ref }}-
      # The clone belongs to the runner's user, and `.ci/run` asks Git for the commit.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: echo "$PARTS" | xargs .ci/run
      - name: Remember the parts that have failed
        if: always()
        uses: actions/cache/save@v4
        with:
          path: /var/lib/ci/rutter/failed-parts
          key: failed-parts-${{ github.ref }}-${{ github.run_id }}-${{ github.run_attempt }}

  # A user's first run: the default build, no privileges and no micromamba.
  container:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v4
      - run: make test
