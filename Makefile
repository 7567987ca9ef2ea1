# `make up` starts a cluster and `make test` runs the tests. Each target installs the packages that
# it needs.
SHELL := /bin/bash
.DEFAULT_GOAL := help
RUTTER_DIR ?= .rutter
SEEDS ?= 50
FROM ?= 1
FUZZ ?= 60
CASES ?= 100000
TARGET := $(shell tools/scripts/target)
export CARGO_TARGET_DIR := $(TARGET)

.PHONY: help build release up quick test-build test compat check bench simulate
.PHONY: scheduler-equality fuzz cgroup2 install uninstall package package-test clean

help:          ## list the targets
	@grep -E '^[a-z0-9-]+: .*##' $(MAKEFILE_LIST) | \
	  sed -E 's/^([a-z0-9-]+):.*## /  make \1\t/' | expand -t 27

build:
	@tools/scripts/install build
	@echo "building rutter (the first time takes several minutes on two cores)"
	@cargo build --locked -p rutter-cli

release:
	@tools/scripts/install build
	@echo "building rutter with full optimisation (at first, a quarter of an hour on two cores)"
	@cargo build --locked --release -p rutter-cli

up: build      ## build, then run three members and a node on this machine until Ctrl-C
	@tools/scripts/install node
	@exec $(TARGET)/debug/rutter up --dir $(RUTTER_DIR) $(UP)

quick:         ## check the rules of the codebase, and run the tests that start no cluster
	@tools/scripts/install quick
	@tools/scripts/test --quick $(T)

test-build:    ## build the tests, and the program that they start
	@tools/scripts/install test
	@cargo test --locked --workspace --no-run --lib --bins --tests

test: test-build ## run all tests, or with T=name those whose name contains it
	@tools/scripts/test $(T)

compat: test-build ## test stock clients and compare with real peers; select with SUITES="helm node"
	@tools/scripts/install compat
	@tools/scripts/compat $(SUITES)

check:         ## check formatting, lints, the rules of the codebase, documentation and licences
	@tools/scripts/install check
	@tools/scripts/check

bench: release ## run the benchmarks and write docs/benchmarks.md; select with SECTIONS="dns parts"
	@tools/scripts/install bench
	@tools/scripts/bench $(SECTIONS)

simulate:      ## simulate SEEDS=50 clusters from seed FROM=1; options: SCENARIO=name, NODES=3
	@tools/scripts/install build
	@cargo run --locked --profile simulate -p rutter-cli -- simulate --keep-going \
	  --seed $(FROM) --runs $(SEEDS) $(if $(NODES),--nodes $(NODES)) \
	  $(if $(SCENARIO),--scenario simulation/scenarios/$(SCENARIO).txt)

scheduler-equality: ## compare the fast scheduler with the plain one on CASES=100000 random clusters
	@tools/scripts/install build
	@PROPTEST_CASES=$(CASES) cargo test --locked --release -p rutter-scheduler \
	  --test decisions fast_equals_plain

fuzz:          ## fuzz each of the ten targets for FUZZ=60 seconds, two at a time
	@tools/scripts/install build
	@tools/scripts/fuzz $(FUZZ)

cgroup2:       ## test isolation under cgroup v2, and NFS, in a virtual machine (minutes)
	@tools/scripts/install cgroup2
	@tools/scripts/cgroup2

install: release ## install the binary, units, manuals and completion under PREFIX=/usr/local
	@tools/scripts/install node
	@tools/scripts/package install

uninstall:     ## stop the services and their pods, and remove the installed files; keeps the data
	@tools/scripts/package uninstall

package: release ## build a Debian package here; `apt install ./rutter_*.deb` starts a cluster
	@tools/scripts/install package
	@tools/scripts/package deb

package-test: release ## test the package, the OOM killer and a shutdown in a VM; needs root
	@tools/scripts/install package-test
	@tools/scripts/package-test
	@tools/scripts/package-test node

clean:         ## remove the pods and data of `make up`, and the build output
	@if [ -d "$(RUTTER_DIR)/members/m1" ]; then \
	  { [ -x $(TARGET)/debug/rutter ] || $(MAKE) build; } && \
	  $(TARGET)/debug/rutter purge --dir "$(RUTTER_DIR)" && cd "$(RUTTER_DIR)" && \
	  rm -rf --one-file-system members nodes cloud kubeconfig env up.lock && \
	  rm -f cloud.log [mn][0-9]*.log && \
	  rmdir --ignore-fail-on-non-empty "$$PWD"; fi
	@cargo clean
