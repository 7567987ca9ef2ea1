"""Named clusters on this machine: side by side, stopped, deleted, and with killed commands."""

import json
import os
from pathlib import Path

import clusters
from tap import equal
from terminal import call_hello, cluster, deploy_hello, duration, killed_after, refused, run, wait

OWN_KUBECONFIG = """
{apiVersion: v1, kind: Config, current-context: prod,
 clusters: [{name: prod, cluster: {server: "https://prod.invalid"}}],
 users: [{name: prod, user: {token: t}}],
 contexts: [{name: prod, context: {cluster: prod, user: prod}},
            {name: rutter-other, context: {cluster: prod, user: prod}}]}
"""
# The parts of a command's time after which it is killed.
FRACTIONS = (0.02, 0.15, 0.35, 0.6, 0.85)


def traces():
    """All that a cluster could leave on the machine. Other tests mount below `tools/debian`."""
    return run("""
        ip -brief link | cut -d ' ' -f 1; ip route; ip -brief address show lo
        nft list tables; ss -Hltun; findmnt -rn | grep -v /tools/debian
        ps -eo stat=,args= | { grep '^[^Z]* [^ ]*rutter' || true; } | grep -v grep || true
        find "$XDG_STATE_HOME" /run/rutter -mindepth 1 ! -type d -o -path '*/clusters/*'
        kubectl config view""")


def prepare_home():
    Path(".kube").mkdir()
    Path(".kube/config").write_text(OWN_KUBECONFIG)
    run('mkdir -p "$XDG_STATE_HOME" /run/rutter; kubectl config unset current-context')
    return traces()


def life_cycle(step):
    clean = prepare_home()
    with step("a new cluster runs a pod at once, under the context of its name"):
        run("rutter up --name dev --detach --nodes 2 && kubectl run first --image=rutter.dev/hello")
        equal(run("kubectl config current-context"), "rutter-dev\n")
        deploy_hello()
        wait("the Service", call_hello)
        assert "pod/first" in run("rutter log")
    with step("a name that is taken, unknown or invalid gets one line"):
        refused("rutter up --name dev --detach", "taken by a running cluster", "rutter down")
        refused("rutter up --name dev --in docker", "taken by a cluster on this machine")
        refused("rutter up --name other --detach", "context rutter-other of another cluster")
        refused("rutter down --name nope --delete", "no cluster nope", "rutter clusters")
        refused("rutter up --name ../x", "lower-case letters", code=2)
        refused("rutter up --name new --in docker", "docker ps")
        refused("PATH=/none $(which rutter) up --name new --in podman", "podman is not on PATH")
    with step("a cluster that cannot start leaves nothing, and changes nothing for the first"):
        before = traces()
        pods = run("kubectl get node n1 -o jsonpath={.spec.podCIDR}")
        refused(f"rutter up --name new -d --cluster-cidr {pods}", "another cluster", pods)
        refused("rutter up --name new -d --api-port 20000", "port 20000 is not free")
        refused("rutter up --name new -d --images-dir missing", "--images-dir missing")
        equal(traces(), before)
        call_hello()
    with step("down stops the pods, and the name alone resumes the cluster with its flags"):
        run("rutter down")
        equal(cluster("dev")["state"], "stopped")
        equal(run("pgrep -fc 'rutter hell[o]$'", code=1), "0\n")
        assert "2 of 2 nodes" in run("rutter up --name dev --detach")
        wait("the Service", call_hello)
    with step("without --detach, Ctrl-C stops it with its pods"):
        run("rutter down --name dev")
        with clusters.Process(["rutter", "up", "--name", "dev"], "Ctrl-C stops it"):
            wait("the Service", call_hello)
        equal(cluster("dev")["state"], "stopped")
    with step("--delete leaves nothing behind, and keeps the user's other contexts"):
        run("rutter up --name dev --detach && rutter down --name dev --delete")
        equal(traces(), clean)


def publish_hello(flags):
    """Opens the same ports in each cluster, and returns when only the pod with them is left."""
    host_port = {"containerPort": 8080, "hostPort": 8001}
    patch = [{"op": "add", "path": "/spec/template/spec/containers/0/ports", "value": [host_port]}]
    run(f"""
        k() {{ kubectl {flags} "$@"; }}
        old=$(k get pods -o name)
        k create ingress hello '--rule=/*=hello:80'
        k expose deployment hello --name=lb --type=LoadBalancer --port=8000 --target-port=8080 \\
            --overrides='{{"spec": {{"ports": [{{"port": 8000, "targetPort": 8080,
                                               "nodePort": 30080}}]}}}}'
        k patch deployment hello --type=json -p '{json.dumps(patch)}'
        k wait --for=delete "$old" --timeout=90s""")


def side_by_side(step):
    clean = prepare_home()
    names = [f"c{number}" for number in range(10)]
    unnamed = ["--kubeconfig first/kubeconfig", "--kubeconfig second/kubeconfig"]
    everyone = [f"--context rutter-{name}" for name in names] + unnamed
    with step("ten start together, and two without names beside them"):
        run(f"printf '%s\\n' {' '.join(names)} | xargs -P 10 -n 1 rutter up --detach --name")
        run("rutter up --detach --members 1 --dir first")
        run("rutter up --detach --members 1 --dir second --api-port 7443")
        listed = json.loads(run("rutter clusters -o json"))["clusters"]
        equal([one["state"] for one in listed], ["running"] * 12)
        address = f"kubectl {unnamed[0]} get service kubernetes -o jsonpath={{.spec.clusterIP}}"
        equal(run(address), "10.96.0.1")
    with step("each finds its own Service by its name"):
        for flags in everyone:
            deploy_hello(flags)
        for flags in everyone:
            pod = run(f"kubectl {flags} get pods -o jsonpath={{.items[0].metadata.name}}")
            wait("the Service", lambda flags=flags: call_hello(flags))
            assert all(pod in call_hello(flags) for _ in range(3))
    with step("each has its own Ingress, load balancer, node port and host port"):
        rivals = [everyone[0], *unnamed, everyone[1]]
        for flags in rivals:
            publish_hello(flags)
        for flags in rivals:
            pod = run(f"kubectl {flags} get pods -o jsonpath={{.items[0].metadata.name}}")
            ip = run(f"kubectl {flags} get node n1 -o jsonpath={{.status.addresses[0].address}}")
            for port in (80, 8000, 30080, 8001):
                wait(port, lambda url=f"{ip}:{port}", pod=pod: run(f"curl -m 2 {url} | grep {pod}"))
    with step("down needs a name then, and removes each"):
        refused("rutter down", "several clusters")
        run(f"printf '%s\\n' {' '.join(names)} | xargs -P 10 -n 1 rutter down --delete --name")
        run("rutter down --dir first && rutter down --dir second")
        equal(traces(), clean)


def killed(step):
    clean = prepare_home()
    up, down = "rutter up --name dev --detach", "rutter down --name dev"
    delete = f"{down} --delete"
    seconds = {line: duration(line) for line in (up, down)}
    seconds[delete] = seconds[down]
    directory = Path(os.environ["XDG_STATE_HOME"], "rutter/clusters/dev")
    run(delete)

    with step("the same command completes an up, a down and a deletion"):
        for fraction in FRACTIONS:
            if killed_after(fraction * seconds[up], up):
                run(f"{up} || rutter clusters | grep running")
            deploy_hello()
            wait("the Service", call_hello)
            killed_after(fraction * seconds[down], down)
            run(f"{down} && {up}")
            killed_after(fraction * seconds[delete], delete)
            if directory.exists():
                run(delete)
            equal(traces(), clean)
    with step("a start waits for an agent that is still ending"):
        run(f"{up} && {down}")
        lock = directory / "nodes/n1/agent.lock"
        run(f"test -e {lock}; flock {lock} sleep 4 & sleep 0.5; {up}")
        run(delete)
    with step("a cluster whose own processes are killed at its start resumes"):
        for fraction in FRACTIONS:
            killed_after(fraction * seconds[up], up)
            run("pkill -9 -f '[/ ]rutter (up|control|node) ' || true")
            run(f"{up} && kubectl run probe --image=rutter.dev/hello")
            run("kubectl wait --for=condition=Ready pod/probe --timeout=60s")
            run(f"pkill -9 -f '[/]rutter up '; {delete}")
            equal(traces(), clean)


SCENARIOS = {"life-cycle": life_cycle, "side-by-side": side_by_side, "killed": killed}
