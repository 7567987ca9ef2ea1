# shellcheck shell=bash
# Other scripts source this file.

# step NAME COMMAND...: runs the command, prints how long it took, and returns its exit code. If
# RUTTER_TIMES names a directory, the time also goes there, for the summary of `.ci/run`.
# Bash ignores `set -e` in a shell function that runs as a step, so it must return its own failures.
step() {
  local start=$SECONDS code=0 result=took
  echo "== $1"
  STEP_PATH="${STEP_PATH:-}$1: " "${@:2}" || code=$?
  if [ $code != 0 ]; then result="failed after"; fi
  local line="$1 $result $((SECONDS - start)) s"
  echo "== $line"
  if [ -n "${RUTTER_TIMES:-}" ]; then echo "${STEP_PATH:-}$line" >>"$RUTTER_TIMES/steps"; fi
  return $code
}
