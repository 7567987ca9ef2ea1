# `make up` starts a cluster and `make test` runs the tests. Each target installs the packages that
# it needs.
SHELL := /bin/bash
MAKEFLAGS += --no-print-directory
.DEFAULT_GOAL := help
RUTTER_DIR ?= .rutter
SEEDS ?= 10
FROM ?= 1
FUZZ ?= 60
CASES ?= 100000
TARGET := $(shell tools/scripts/target)
export CARGO_TARGET_DIR := $(TARGET)

.PHONY: help build release up quick test-build test test-all compat check docs bench simulate
.PHONY: test-part scheduler-equality fuzz cgroup2 install uninstall package package-test dist clean
.PHONY: simulate-score systemd-test dist-test arm64-test upgrade-test

help:          ## list the targets
	@grep -E '^[a-z0-9-]+: .*##' $(MAKEFILE_LIST) | \
	  sed -E 's/^([a-z0-9-]+):.*## /  make \1\t/' | expand -t 27

# With one small test among the targets, Cargo gives each library the features that it has in all
# tests, so `make test` compiles none again.
build:
	@tools/scripts/install build
	@echo "building rutter (docs/CONTRIBUTING.md says how long the first time takes)"
	@cargo build --locked --workspace --bin rutter --test scripts

release:
	@tools/scripts/install build
	@echo "building rutter with full optimisation (docs/CONTRIBUTING.md has the time)"
	@cargo build --locked --release -p rutter-cli -p rutter-node-linux --bin rutter --bin rutter-shim
	@tools/scripts/embed-shim $(TARGET)/release

up:            ## build, then run three members and a node on this machine until Ctrl-C
	@tools/scripts/install node
	@$(MAKE) build
	@exec $(TARGET)/debug/rutter up --dir $(RUTTER_DIR) $(UP)

quick:         ## check the rules of the codebase, and run the tests that start no cluster
	@tools/scripts/install quick
	@tools/scripts/test --quick $(T)

test-build:    ## build the tests, and the programs that they start
	@tools/scripts/install test
	@cargo build --locked --workspace --bins --tests

test: test-build ## run all but the slow tests, or with T=name any test whose name contains it
	@$(if $(T),,tools/scripts/rocksdb-signatures $(TARGET)/debug/rutter)
	@tools/scripts/test $(T)

test-all:      ## run `make test`, then the slow tests and those with servers that it installs
	@tools/scripts/install test-all
	@$(MAKE) test
	@$(if $(T),,tools/scripts/test --slow)

test-part: test-build ## run one part of the slow tests and suites, as CI does: PART=1 to 8
	@tools/scripts/install test-all
	@tools/scripts/install compat
	@tools/scripts/parts check
	@tools/scripts/parts run $(PART)

compat: test-build ## test stock clients and compare with real peers; select with SUITES="helm node"
	@tools/scripts/install compat
	@tools/scripts/compat $(SUITES)

check:         ## check formatting, lints, the rules of the codebase, documentation and licences
	@tools/scripts/install check
	@tools/scripts/check

docs: $(if $(RUTTER),,build) ## build the documents as a searchable site, with all commands
	@tools/scripts/install docs
	@PATH="$(TARGET)/tools/bin:$$PATH" \
	  python3 -B tools/scripts/docs.py $(or $(RUTTER),$(TARGET)/debug/rutter) $(TARGET)/book

bench:         ## run the benchmarks and write their page; select with SECTIONS="dns parts"
	@tools/scripts/install build
	@tools/scripts/install bench
	@cargo build --locked --release -p rutter-cli -p rutter-node-linux -p rutter-bench \
	  --bin rutter --bin rutter-shim --bin rutter-bench
	@tools/scripts/embed-shim $(TARGET)/release
	@tools/scripts/bench $(SECTIONS)

simulate:      ## simulate SEEDS=10 clusters from FROM=1; options: SCENARIO=name NODES=3 RELEASE=1
	@tools/scripts/install build
	@$(MAKE) $(if $(RELEASE),release,build)
	@$(TARGET)/$(if $(RELEASE),release,debug)/rutter simulate --keep-going \
	  --seed $(FROM) --runs $(SEEDS) $(if $(NODES),--nodes $(NODES)) \
	  $(if $(SCENARIO),--scenario simulation/scenarios/$(SCENARIO).txt)

simulate-score: ## time the search for each injected bug (hours); options: BUGS="…" SEARCHES=guided
	@tools/scripts/install build
	@$(if $(RUTTER),,cargo build --locked --profile score -p rutter-cli -F model/injected-bugs)
	@python3 -B tools/bench/simulator_score.py $(or $(RUTTER),$(TARGET)/score/rutter) \
	  --corpus $(or $(CORPUS),$(TARGET)/corpus) --bugs $(BUGS) --searches $(SEARCHES) $(SCORE)

scheduler-equality: ## compare the fast scheduler with the plain one on CASES=100000 random clusters
	@tools/scripts/install build
	@PROPTEST_CASES=$(CASES) cargo test --locked --release -p rutter-scheduler \
	  --test decisions equals_plain_search

fuzz:          ## fuzz each of the twelve targets for FUZZ=60 seconds, two at a time
	@tools/scripts/install build
	@tools/scripts/fuzz $(FUZZ)

cgroup2:       ## test isolation under cgroup v2, and NFS, in a virtual machine (minutes)
	@tools/scripts/install cgroup2
	@tools/scripts/cgroup2

install: release ## install the binary, units, manuals and completion under PREFIX=/usr/local
	@tools/scripts/install node
	@tools/scripts/package install

uninstall:     ## stop the services and their pods, and remove the installed files; keeps the data
	@tools/scripts/install linux
	@tools/scripts/package uninstall

package: release ## build a Debian package here; `apt install ./rutter_*.deb` starts a cluster
	@tools/scripts/install package
	@tools/scripts/package deb

package-test: release ## test the package, the OOM killer and a shutdown in a VM; needs root
	@tools/scripts/install package-test
	@tools/scripts/package-test
	@tools/scripts/package-test node

systemd-test: build ## run pods in a VM with systemd, also with containerd; needs root
	@tools/scripts/install systemd-test
	@tools/scripts/systemd-test $(VARIANT)

dist:          ## write a release's files to dist/; options: PLATFORMS=linux-amd64 URL=https://…
	@tools/scripts/install dist
	@tools/scripts/dist $(PLATFORMS)

dist-test:     ## try dist/'s script, wheel, index and action on a new Debian; needs root
	@tools/scripts/install dist-test
	@python3 -B tools/packaging/tests/downloads.py dist
	@tools/scripts/install package-test
	@tools/scripts/package-test installer

arm64-test:    ## compare dist/'s programs for arm64 and x86-64, and take the tour in an arm64 VM
	@tools/scripts/install arm64-test
	@tools/scripts/arm64-test

upgrade-test:  ## upgrade a working cluster from the last release to dist/'s program; needs root
	@tools/scripts/install upgrade-test
	@tools/scripts/upgrade-test

clean:         ## remove the pods and data of `make up`, and the build output
	@tools/scripts/install rust
	@if [ -d "$(RUTTER_DIR)/members/m1" ]; then \
	  { [ -x $(TARGET)/debug/rutter ] || $(MAKE) build; } && \
	  $(TARGET)/debug/rutter purge --dir "$(RUTTER_DIR)" && cd "$(RUTTER_DIR)" && \
	  rm -rf --one-file-system members nodes cloud copy registry kubeconfig env ranges marks.json \
	    up.lock up.pid up.log && \
	  rm -f cloud.log [mn][0-9]*.log && \
	  rmdir --ignore-fail-on-non-empty "$$PWD"; fi
	@cargo clean
