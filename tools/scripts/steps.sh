# shellcheck shell=bash
# step NAME COMMAND...: runs the command, and prints how long it took. Other scripts source this.
step() {
  local start=$SECONDS
  echo "== $1"
  "${@:2}"
  echo "== $1 took $((SECONDS - start)) s"
}
