# shellcheck shell=bash
# The environment of `.ci/run`. To repeat a step with CI's build, first run `. .ci/settings.sh` in
# the root of the clone.

# Nothing is edited here, so the compiler need not save its work.
export CARGO_INCREMENTAL=0
# With the slow tests, optimising every library saves more time than it takes.
export CARGO_PROFILE_DEV_OPT_LEVEL=1
# One compilation of each crate serves the lints, the documentation and the tests.
export RUSTC_WORKSPACE_WRAPPER=$PWD/tools/scripts/rustc-with-lints
# A comparison that cannot get its peer fails.
export CI=true
# So does a test that skips, unless this file names it.
export ALLOWED_SKIPS=.ci/allowed-skips.txt
# The advisory database exists only on GitHub, which the project's own CI machine cannot reach. The
# GitHub workflow also runs this script, and there a missing database is a failure.
[ -n "${GITHUB_ACTIONS:-}" ] || export RUTTER_ADVISORIES_OPTIONAL=1
