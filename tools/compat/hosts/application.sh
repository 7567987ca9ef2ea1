#!/bin/sh
# The application that must work on every kind of host. It needs only kubectl and a static busybox,
# so it also runs in a small virtual machine.
#   application.sh image FILE        writes the archive of its image, for `rutter image load`
#   application.sh deploy            creates its objects, and waits until its pods are ready
#   application.sh check [CHECK...]  prints `ok CHECK` or `not ok CHECK`; exits with 1 if one fails
#
# The checks are memory, cpu, pods, service, itself, dns, api, outside and top. Each is repeated
# until it passes, for PATIENCE seconds. OUTSIDE is the URL of a page outside the cluster, and
# OUTSIDE_NAME is a name that only the machine's resolver knows. Both are optional.
#
# The DaemonSet `web` has a pod on each node, and the pod `client` runs on one of them. So the
# checks cross between nodes if there are several.
set -eu
: "${PATIENCE:=60}" "${REQUEST_SECONDS:=3}" "${OUTSIDE:=}" "${OUTSIDE_NAME:=}"
image=hosts.test/busybox:1

k() { kubectl --namespace default "$@"; }

write_image() {
  work=$(busybox mktemp -d)
  busybox mkdir -p "$work/root/bin" "$work/root/tmp"
  busybox cp -L "$(busybox which busybox)" "$work/root/bin/busybox"
  for applet in $(busybox --list); do
    [ "$applet" = busybox ] || busybox ln -s busybox "$work/root/bin/$applet"
  done
  busybox tar -cf "$work/layer" -C "$work/root" bin tmp

  case $(busybox uname -m) in aarch64) architecture=arm64 ;; *) architecture=amd64 ;; esac
  digest=$(busybox sha256sum "$work/layer" | busybox cut -d ' ' -f 1)
  printf '{"os":"linux","architecture":"%s","config":{"Env":["PATH=/bin"]},%s}' "$architecture" \
    "\"rootfs\":{\"type\":\"layers\",\"diff_ids\":[\"sha256:$digest\"]}" >"$work/config"
  echo "[{\"Config\":\"config\",\"RepoTags\":[\"$image\"],\"Layers\":[\"layer\"]}]" \
    >"$work/manifest.json"
  busybox tar -cf "$1" -C "$work" manifest.json config layer
  busybox rm -r "$work"
}

# The page ends with the pod's name. It needs many full packets, so a wrong MTU fails the checks.
server='"name": "server", "image": "'$image'", "imagePullPolicy": "Never",
  "command": ["sh", "-c", "(seq 9999; hostname) >/tmp/index.html; exec httpd -f -h /tmp"],
  "readinessProbe": {"httpGet": {"port": 80}, "periodSeconds": 2, "timeoutSeconds": 10}'

objects() {
  for name in web client; do
    echo '{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "'$name'"},
      "spec": {"selector": {"app": "'$name'"}, "ports": [{"port": 8080, "targetPort": 80}]}}'
  done
  echo '{"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "web"},
    "spec": {"selector": {"matchLabels": {"app": "web"}},
      "template": {"metadata": {"labels": {"app": "web"}},
        "spec": {"terminationGracePeriodSeconds": 0, "containers": [{'"$server"'}]}}}}
  {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "client", "labels": {"app": "client"}},
    "spec": {"terminationGracePeriodSeconds": 0, "containers": [{'"$server"',
      "resources": {"requests": {"cpu": "10m"}, "limits": {"cpu": "900m"}}}]}}'
}

apply_objects() { objects | k apply --validate=false -f -; }

pods_are_ready() {
  k get pods -o wide
  nodes=$(k get nodes -o name | busybox wc -l)
  ready=$(k get pods -l 'app in (web, client)' --no-headers | busybox grep -c ' 1/1 ')
  [ "$ready" = $((nodes + 1)) ]
}

web_pods() { k get pods -l app=web -o 'jsonpath={.items[*].metadata.name}'; }
cluster_ip() { k get service "$1" -o 'jsonpath={.spec.clusterIP}'; }

# inside POD PIPELINE: the time limit applies to the pipeline's first command.
inside() {
  echo "in the pod $1: $2"
  k exec "$1" -- sh -c "timeout $REQUEST_SECONDS $2"
}

# calls POD ADDRESS NAME: whether a pod whose name begins with NAME answers at the address.
calls() { inside "$1" "wget -qO- http://$2/ | tail -n 1 | grep ^$3"; }

# on_each_node COMMAND ARGUMENT...: runs COMMAND with a pod of each node as its first argument.
on_each_node() {
  command=$1
  shift
  pods=$(web_pods)
  [ -n "$pods" ] || return
  for pod in $pods; do "$command" "$pod" "$@" || return; done
}

is_called_by_client() { calls client "$(k get pod "$1" -o 'jsonpath={.status.podIP}')" "$1"; }

check_pods() { on_each_node is_called_by_client; }
check_service() { on_each_node calls "$(cluster_ip client):8080" client; }
check_itself() { calls client "$(cluster_ip client):8080" client; }
check_api() { on_each_node inside "nc $(cluster_ip kubernetes) 443 -e true"; }

check_dns() {
  on_each_node inside \
    "nslookup -type=a client.default.svc.cluster.local. | grep -w $(cluster_ip client)" &&
    calls client web:8080 web-
}

check_outside() {
  on_each_node inside "wget -qO /dev/null $OUTSIDE" || return
  if [ -n "$OUTSIDE_NAME" ]; then on_each_node inside "nslookup -type=a $OUTSIDE_NAME."; fi
}

check_cpu() {
  inside client 'cat /sys/fs/cgroup/cpu.max /sys/fs/cgroup/cpu/cpu.cfs_quota_us | grep -w ^90000'
}

# dd fills a buffer that is larger than the limit.
check_memory() {
  k get pod greedy >/dev/null 2>&1 || k run greedy --image=$image --restart=Never --overrides='{
    "spec": {"containers": [{"name": "greedy", "image": "'$image'", "imagePullPolicy": "Never",
      "command": ["sh", "-c", "sleep 1; exec dd if=/dev/zero of=/dev/null bs=128M count=1"],
      "resources": {"limits": {"memory": "32Mi"}}}]}}'
  state=$(k get pod greedy -o 'jsonpath={.status.containerStatuses[0].state}')
  echo "the pod greedy: $state"
  case $state in *OOMKilled*) ;; *) return 1 ;; esac
}

check_top() {
  table=$(k top pods) || return
  echo "$table"
  for pod in client $(web_pods); do echo "$table" | busybox grep -q "^$pod " || return; done
}

# step NAME COMMAND: repeats the command until it succeeds, and reports its last output otherwise.
step() {
  deadline=$(($(busybox date +%s) + PATIENCE))
  until output=$("$2" 2>&1); do
    if [ "$(busybox date +%s)" -ge $deadline ]; then
      echo "not ok $1"
      echo "$output" | busybox tail -n 12 | busybox sed 's/^/#   /'
      return 1
    fi
    busybox sleep 1
  done
  echo "ok $1"
}

check() {
  if [ $# = 0 ]; then set -- memory cpu pods service itself dns api ${OUTSIDE:+outside} top; fi
  code=0
  for name in "$@"; do
    # One check has waited in vain, so the others get a single attempt.
    step "$name" "check_$name" || code=1 PATIENCE=0
  done
  return $code
}

case ${1:-} in
image) write_image "${2:?name a file}" ;;
deploy) step objects apply_objects && step ready pods_are_ready ;;
check) shift && check "$@" ;;
*)
  echo "usage: application.sh image FILE | deploy | check [CHECK...]" >&2
  exit 2
  ;;
esac
