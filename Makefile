# Everything begins here: `make up` for a cluster, `make test` for proof. Each target installs what it needs.
SHELL := /bin/bash
.DEFAULT_GOAL := help
RUTTER_DIR ?= .rutter
SEEDS ?= 50
FROM ?= 1
FUZZ ?= 60
NODES ?= 3
TARGET := $(shell scripts/target)
export CARGO_TARGET_DIR := $(TARGET)

.PHONY: help up test compat check bench simulate fuzz cgroup2 install uninstall package package-test clean build release

help:          ## what can be made
	@grep -E '^[a-z0-9-]+: .*##' $(MAKEFILE_LIST) | sed -E 's/^([a-z0-9-]+):.*## /  make \1\t/' | expand -t 21

# The tests need the feature. With it, this build and theirs share the compiled crates. The program never injects a bug.
build:
	@scripts/install build
	@echo "building rutter (the first time takes about six minutes on two cores)"
	@cargo build --locked -p rutter-cli --features api/injected-bugs

release:
	@scripts/install build
	@echo "building rutter with full optimisation (the first time takes about a quarter of an hour on two cores)"
	@cargo build --locked --release -p rutter-cli

up: build      ## build, start three members and a node on this machine, write a kubeconfig; Ctrl-C stops it
	@scripts/install node
	@exec $(TARGET)/debug/rutter up --dir $(RUTTER_DIR) $(UP)

test:          ## all tests, kubectl transcripts and a bounded sweep of simulated clusters among them
	@scripts/install test
	@scripts/test

compat: build  ## stock kubectl, helm, Python, kopf, JavaScript and kube-rs clients against a cluster; SUITES="helm node": these alone
	@scripts/install compat
	@scripts/compat $(SUITES)

check:         ## formatting, lints, the house rules, licences
	@scripts/install check
	@scripts/check

bench: release ## build with optimisation, run the benchmark table beside etcd, write docs/benchmarks.md
	@scripts/install bench
	@scripts/bench

simulate: release ## SEEDS=50 simulated clusters from seed FROM=1 on, with NODES=3 nodes and three members under faults; NODES=0: members alone
	@$(TARGET)/release/rutter simulate --seed $(FROM) --runs $(SEEDS) --nodes $(NODES) --keep-going

fuzz:          ## FUZZ=60 seconds for each of eight targets: what clients may send, made up; two at a time
	@scripts/install build
	@scripts/fuzz $(FUZZ)

cgroup2:       ## tests of container isolation under cgroup v2, in an emulated machine: one to ten minutes
	@scripts/install cgroup2
	@scripts/cgroup2

install: release ## the program, systemd units, manual pages and shell completion below PREFIX=/usr/local
	@scripts/install node
	@scripts/package install

uninstall:     ## stop the services, end their pods and remove what `make install` installed; the data stays
	@scripts/package uninstall

package: release ## a Debian package in this directory: `apt install ./rutter_*.deb` starts a cluster
	@scripts/install package
	@scripts/package deb

package-test: release ## install, restart, upgrade and purge the package in an emulated Debian 12 machine; needs root
	@scripts/install package-test
	@scripts/package-test

clean:         ## stop what `make up` left behind, remove its directory and what was built
	@if [ -d "$(RUTTER_DIR)/members/m1" ]; then \
	  { [ -x $(TARGET)/debug/rutter ] || $(MAKE) build; } && $(TARGET)/debug/rutter purge --dir "$(RUTTER_DIR)" && cd "$(RUTTER_DIR)" && \
	  rm -rf --one-file-system members nodes kubeconfig env up.lock [mn][0-9]*.log && rmdir --ignore-fail-on-non-empty "$$PWD"; fi
	@cargo clean
