#!/usr/bin/env python3
"""An assistant goes wrong in two namespaces while a colleague works, and one undo takes its work
back. Then an undo finds a change behind more than a thousand writes of a status.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --fork one_author.py EMPTY-DIRECTORY
"""

import json
import os
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent / "repairs"))
from world import STORAGE, Api, clusters

ASSISTANT = "service account default/assistant"
PATIENCE_SECONDS = 180


def kubectl(words, stdin=None):
    return cluster.kubectl("--namespace=shop", *words.split(), stdin=stdin)


def ana(words):
    kubectl(f"--as=ana --as-group=system:masters {words}")


def assistant(words, check=True):
    line = ["kubectl", "--kubeconfig=assistant", "--cache-dir=cache", "-n", "shop", *words.split()]
    subprocess.run(line, check=check, stdout=subprocess.DEVNULL)


def field(words, path):
    return kubectl(f"get {words} --ignore-not-found -o jsonpath={{.{path}}}")


def within(what, condition):
    return clusters.eventually(what, condition, PATIENCE_SECONDS, pause=0.5)


def revision():
    return cluster.request("/api/v1/namespaces").json()["metadata"]["resourceVersion"]


def rutter(*words, code=0):
    done = cluster.run(*words)
    print("$ rutter", *words, f"\n{done.stdout}{done.stderr}", flush=True)
    assert done.returncode == code, f"the exit code is {done.returncode}"
    return done.stdout + done.stderr


def assert_has(text, *parts):
    missing = [part for part in parts if part not in " ".join(text.split())]
    assert not missing, missing


def set_up():
    for words in [
        "create namespace shop",
        "create namespace billing",
        "-n billing create configmap rates --from-literal=VAT=19",
        "create configmap web --from-literal=MODE=good --from-literal=LOG_LEVEL=info",
        "create secret generic login --from-literal=password=example-password",
        "create deployment api --image=rutter.dev/hello --replicas=0",
        "-n default create serviceaccount assistant",
        (
            "create clusterrolebinding assistant --clusterrole=cluster-admin"
            " --serviceaccount=default:assistant"
        ),
    ]:
        kubectl(words)
    labels = {"app": "db"}
    mounts = [{"name": "data", "mountPath": "/data"}]
    container = {"name": "main", "image": "rutter.dev/hello", "volumeMounts": mounts}
    pod = {"terminationGracePeriodSeconds": 1, "containers": [container]}
    spec = {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": STORAGE}],
    }
    database = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}}
    kubectl("create -f -", json.dumps(database | {"spec": spec}))

    config = json.loads(kubectl("config view --raw --minify -o json"))
    config["users"][0]["user"] = {"token": kubectl("-n default create token assistant").strip()}
    Path("assistant").write_text(json.dumps(config))


def volume_of_running_database(other_than=None):
    def volume():
        name = field("pvc data-db-0", "spec.volumeName")
        return name != other_than and field("pod db-0", "status.phase") == "Running" and name

    return within("the database", volume)


def go_wrong(volume):
    assistant("get secret login")
    assistant("exec db-0 -- rm /data/private-argument", check=False)
    assistant("create token default")
    assistant('patch configmap web -p {"data":{"MODE":"fast"}}')
    ana('patch configmap web -p {"data":{"LOG_LEVEL":"debug"}}')
    assistant("set env deployment/api DEBUG=1")
    assistant("label deployment/api tier=back")
    assistant('patch deployment/api -p {"spec":{"replicas":2}}')
    assistant("delete secret login")
    ana("create configmap texts --from-literal=greeting=Hello")
    assistant("delete pvc data-db-0 --wait=false")
    assistant("delete pod db-0")
    assistant("-n billing delete configmap rates")
    assistant("create clusterrolebinding debug --clusterrole=view --serviceaccount=shop:default")
    ana("scale deployment/api --replicas=1")
    assistant("label nodes --all debug=true")
    assistant('patch configmap web -p {"data":{"MODE":"faster"}}')
    volume_of_running_database(other_than=volume)


def bad_input_writes_nothing():
    before = rutter("log", "-A", "--since=before")
    for words, parts in [
        (
            ["--by=asistant", "--since=before", "-A"],
            ["no author", f'nearest name is "{ASSISTANT}"'],
        ),
        (["--by=assistant", "--since", revision(), "-A"], [f"{ASSISTANT} has changed nothing"]),
        (["--by=assistant", "--since=before", "-n=kube-system"], ["billing, shop", "-A adds them"]),
        (["--by=assistant"], ["add --since"]),
        (["1", "99999999"], ["no change that you may read"]),
    ]:
        error = rutter("undo", "--yes", *words, code=1)
        assert_has(error, *parts)
        assert error.count("\n") == 1
    assert_has(rutter("log", "--by=asistant", code=1), "no author")
    assert rutter("log", "-A", "--since=before") == before


def previews_say_whose_changes_they_take():
    accesses = [
        f"secret/login {ASSISTANT} read the values",
        f"pod/db-0 {ASSISTANT} ran an exec",
        f"serviceaccount/default {ASSISTANT} got a token for 3600s",
    ]
    log = rutter("log", "-A", "--since=before", "--by", ASSISTANT)
    assert_has(log, *accesses)
    assert "private-argument" not in log and "may be missing" not in log

    by = ["--by=default/assistant", "--since=before", "--dry-run"]
    preview = rutter("undo", "-n=shop", *by, code=6)
    assert_has(preview, *accesses, "leaves out 3 changes in the namespace billing and of objects")
    assert "configmap/texts" not in preview

    preview = cluster.run("undo", "-n=shop", "before..now", "--dry-run").stdout
    assert_has(preview, "configmap/texts kubernetes-admin as ana created", "namespace billing")


def one_undo_keeps_the_colleagues_work(volume):
    preview = rutter("undo", "--by=assistant", "--since=1h", "-A", "--yes", code=6)
    assert_has(preview, "spec.replicas", "ana")
    assert json.loads(field("configmap web", "data")) == {"MODE": "good", "LOG_LEVEL": "debug"}
    assert field("configmap texts", "data.greeting") == "Hello"
    assert field("deployment api", "spec.replicas") == "1"
    assert "DEBUG" not in field("deployment api", "spec")
    assert "tier" not in field("deployment api", "metadata.labels")
    assert field("secret login", "data.password") == "ZXhhbXBsZS1wYXNzd29yZA=="
    assert field("-n billing configmap rates", "data.VAT") == "19"
    assert not field("clusterrolebinding debug", "metadata.name")
    assert not kubectl("get nodes -l debug -o name")
    within("the earlier volume", lambda: field("pvc data-db-0", "spec.volumeName") == volume)


def a_change_is_found_behind_noise():
    kubectl("create service clusterip web --tcp=80")
    kubectl('patch service web -p {"spec":{"selector":{"app":"wrong"}}}')
    api = Api()
    for number in range(1100):
        condition = {"type": "Seen", "status": "True", "reason": "Seen", "message": str(number)}
        condition["lastTransitionTime"] = "2027-01-01T00:00:00Z"
        status = {"status": {"conditions": [condition]}}
        api.send("PATCH", "/api/v1/namespaces/shop/services/web/status", status)
    for words in [["service/web"], ["service/web", "--field=spec.selector"]]:
        assert_has(
            rutter("undo", "-n=shop", *words, "--dry-run"), "update service/web spec.selector"
        )


os.chdir(sys.argv[1])
for line in ["link set lo up", "link add uplink type veth", "link set uplink up"]:
    subprocess.run(["ip", *line.split()], check=True)
subprocess.run(["ip", "address", "add", "192.0.2.2/24", "dev", "uplink"], check=True)
with clusters.up(["rutter"], members=1, below=".") as cluster:
    os.environ["KUBECONFIG"] = cluster.kubeconfig
    set_up()
    first_volume = volume_of_running_database()
    rutter("mark", "before")
    go_wrong(first_volume)
    bad_input_writes_nothing()
    previews_say_whose_changes_they_take()
    one_undo_keeps_the_colleagues_work(first_volume)
    a_change_is_found_behind_noise()
