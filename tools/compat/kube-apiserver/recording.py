"""Records a real Kubernetes with `rutter record`, and uses the debugger on the recording."""

import base64
import contextlib
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
import servers  # noqa: E402
from source_cluster import Relay, kubernetes, write_kubeconfig  # noqa: E402
from tap import done, equal, eventually, free_ports, step  # noqa: E402

import clusters  # noqa: E402, isort: skip

RUTTER = os.environ["RUTTER"]
KUBECTL = str(Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35")
SECRET = "very-private"
RESTART = " && sleep 2 && $K rollout restart deployment/web"
# By namespace: the harmful commands, the object to explain, and the expected suspect.
INCIDENTS = {
    "value": (
        """$K patch cm settings -p '{"data":{"PORT":"it'"'"'s"}}'""" + RESTART,
        "deployment/web",
        "configmap/settings",
    ),
    "image": ("$K set image deployment/web web=web:missing", "deployment/web", "deployment/web"),
    "selector": ("$K set selector service web app=other", "service/web", "service/web"),
    "label": ("$K label node n1 disk-" + RESTART, "deployment/web", "node/n1"),
    "deleted": ("$K delete configmap settings" + RESTART, "deployment/web", "configmap/settings"),
    "quota": (
        "$K create quota small --hard pods=1" + RESTART,
        "deployment/web",
        "resourcequota/small",
    ),
    "scaled": ("$K scale deployment web --replicas 0", "service/web", "deployment/web"),
    "namespace": ("$K delete namespace namespace", "deployment/web", "namespace/namespace"),
    "helm": (
        "helm upgrade -n helm web chart --set tag=missing",
        "deployment/web",
        "deployment/web",
    ),
}


def shell(line, code=0, stdin=None):
    """Returns all output. `code` is the expected exit code, or None."""
    ran = subprocess.run(["sh", "-ec", line], input=stdin, capture_output=True, text=True)
    assert code in (None, ran.returncode), f"{line}: {ran.returncode}\n{ran.stdout}{ran.stderr}"
    return ran.stdout + ran.stderr


def has(text, *parts):
    assert all(part in text for part in parts), f"expected {parts} in:\n{text}"
    return text


def soon(check):
    return eventually("the check", check, 90, 0.5, AssertionError)


def application(namespace, tag="1"):
    def named(version, kind, name):
        return {
            "apiVersion": version,
            "kind": kind,
            "metadata": {"name": name, "namespace": namespace},
        }

    labels = {"app": "web"}
    container = {
        "name": "web",
        "image": f"web:{tag}",
        "envFrom": [{"configMapRef": {"name": "settings"}}],
    }
    pod = {
        "containers": [container],
        "nodeSelector": {"disk": "fast"} if namespace == "label" else {},
    }
    spec = {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    objects = [
        named("v1", "ConfigMap", "settings") | {"data": {"PORT": "8080"}},
        named("v1", "Secret", "login") | {"stringData": {"password": SECRET}},
        named("v1", "Service", "web") | {"spec": {"selector": labels, "ports": [{"port": 80}]}},
        named("apps/v1", "Deployment", "web") | {"spec": spec},
    ]
    return "".join(f"---\n{json.dumps(one)}\n" for one in objects)


def install(source):
    names = [*INCIDENTS, "healthy"]
    for name in names:
        source.send("POST", "/api/v1/namespaces", body=json.dumps({"metadata": {"name": name}}))
    soon(lambda: shell("kubectl label node n1 disk=fast"))
    shell(
        "kubectl apply -f -", stdin="".join(application(name) for name in names if name != "helm")
    )
    Path("chart/templates").mkdir(parents=True)
    Path("chart/Chart.yaml").write_text("{apiVersion: v2, name: web, version: 1.0.0}")
    Path("chart/templates/all.yaml").write_text(application("helm", "{{ .Values.tag }}"))
    shell("""helm install -n helm web chart --set tag=1
        kubectl wait deployment -A --all --for condition=Available --timeout 120s
        kubectl create serviceaccount all; kubectl create serviceaccount viewer
        account=--serviceaccount=default
        kubectl create clusterrolebinding all --clusterrole cluster-admin $account:all
        kubectl -n value create rolebinding viewer --clusterrole view $account:viewer""")


def record(user, *flags):
    return clusters.Process(
        [RUTTER, "record", "--kubeconfig", user, "--to", f"{user}.log", *flags], "Read it with"
    )


def compare(source):
    """Each list of the recording equals the source's, apart from what the guide names."""

    def objects(server, path):
        found = {}
        for item in server.send("GET", path)["body"].get("items", []):
            del item["metadata"]["resourceVersion"]
            found[item["metadata"]["uid"]] = item | {"kind": None, "apiVersion": None}
        return found

    recording = servers.cluster("all.log/kubeconfig")
    source.connection.close()
    groups = source.send("GET", "/apis")["body"]["groups"]
    groups = [group for group in groups if group["name"] != "events.k8s.io"]
    for root in ["/api/v1", *(f"/apis/{it['preferredVersion']['groupVersion']}" for it in groups)]:
        for kind in source.send("GET", root)["body"]["resources"]:
            if "watch" in kind["verbs"] and kind["name"] not in ("secrets", "leases"):
                ours, theirs = (objects(it, f"{root}/{kind['name']}") for it in (recording, source))
                for uid in ours | theirs:
                    equal(ours.get(uid), theirs.get(uid))
    return True


def repair_of(namespace, recording="all.log"):
    _, subject, suspect = INCIDENTS[namespace]
    text = shell(f"rutter why -n {namespace} {subject} --dir {recording}", None)
    command = re.search(r"rutter (undo|restore) .* --print .*", has(text, "somebody", "--print"))[0]
    # A recording has no values of the namespace's Secret, so that repair is incomplete.
    code = 6 if namespace == "namespace" else 0
    return has(shell(f"{command} 2>/dev/null", code), suspect, "kubectl --context prod")


def incidents(source):
    lines = (f"(K='kubectl -n {name}'; {line}) &" for name, (line, *_) in INCIDENTS.items())
    shell(" ".join(lines) + " wait")
    with step("the role view in one namespace is enough for why"):
        soon(lambda: repair_of("value", "viewer.log"))
        has(shell("rutter log -n value --dir viewer.log"), "access was forbidden", "secrets")
        has(shell("rutter forecast drain n1 --dir viewer.log", 1), "needs nodes")
    with step("incident helm: Helm takes the upgrade back, and can upgrade again"):
        rollback = f"helm --kube-context prod --kubeconfig {Path.cwd()}/all rollback -n helm web 1"
        soon(lambda: has(shell("rutter why -n helm deployment/web --dir all.log", None), rollback))
        shell(rollback)
        shell("kubectl -n helm rollout status deployment/web --timeout 60s")
        shell("helm upgrade -n helm web chart --set tag=1")
    for name in INCIDENTS:
        if name == "helm":
            continue
        with step(f"incident {name}: the printed repair heals the source"):
            soon(lambda: compare(source))
            script = soon(lambda name=name: repair_of(name))
            assert "delete secrets/" not in script, script
            shell(script)
            shell(f"kubectl -n {name} rollout status deployment/web --timeout 60s")
            soon(lambda name=name: shell(f"rutter why -n {name} service/web --dir all.log"))
            # Each command tests the state that it expects.
            shell(script, 1)
            soon(lambda: compare(source))


def readers():
    with step("log, blame, diff and asof read a growing recording"):
        text = has(shell("rutter log -A --dir all.log"), "somebody", "kubectl-patch")
        assert not re.search(r"somebody.* (pod|replicaset)/", text), text
        has(shell("rutter blame -n value configmap/settings --dir all.log"), "somebody")
        has(shell("rutter diff -n value 1h --dir all.log"), "configmap/settings")
        has(shell("rutter asof now --dir all.log -- kubectl get pods -A"), "Running")
        shell("rutter why -n healthy deployment/web --dir all.log")
    with step("a client is warned about concealed values and missing renewals"):
        has(shell("rutter asof now --dir all.log -- kubectl get secrets -A"), "has hashes in place")
        has(shell("rutter asof now --dir all.log -- kubectl get leases -A"), "lacks the renewals")
    with step("a recording refuses writes, and the source's users"):
        has(shell("kubectl --kubeconfig all.log/kubeconfig create ns a", 1), "cannot be changed")
        has(shell("rutter undo -n value cm/settings --yes --dir all.log", 1), "--print")
        url = re.search(r"https://\S+", Path("all.log/kubeconfig").read_text())[0]
        has(shell(f"kubectl --kubeconfig all -s {url} get --raw /api/v1/pods", 1), "logged in")
    with step("the console serves it"):
        with clusters.Process(
            [RUTTER, "console", "--no-open", "--dir", "all.log"], "Ctrl-C"
        ) as console:
            url = re.search(r"(http\S+)console/", console.output())[1]
            has(urllib.request.urlopen(f"{url}api/v1/nodes").read().decode(), "n3")
    with step("a fork keeps the pods"):
        shell("rutter fork --from all.log --to fork")
        pods = "kubectl get pods -A -o name"
        flags = ["--dir", "fork", "--members", 1, "--api-port", free_ports(1)[0] - 1]
        with clusters.start([RUTTER], "up", *flags):
            time.sleep(3)
            equal(shell(f"{pods} --kubeconfig fork/kubeconfig"), shell(pods))
    with step("a forecast agrees with a real drain"):
        text = shell("rutter forecast drain n1 --dir all.log", None)
        evicted = re.findall(r"evicting pod (\w+)/", shell("kubectl drain n1 --timeout 60s"))
        equal(sorted(re.findall(r"web in (\w+): 1 pod would", text)), sorted(evicted))
        equal(re.findall(r"web in (\w+): .* stay pending", text), ["label"])
        pending = "kubectl get pods -A --field-selector spec.nodeName="
        pending += " -o jsonpath={.items[*].metadata.namespace}"
        soon(lambda: has(f"[{shell(pending)}]", "[label]"))


def define_kind():
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"plural": "boxes", "kind": "Box"}
    definition = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "boxes.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": names,
            "versions": [version],
        },
    }
    shell("kubectl create -f -", stdin=json.dumps(definition))
    box = {"apiVersion": "example.com/v1", "kind": "Box", "metadata": {"name": "first"}}
    soon(lambda: shell("kubectl -n value create -f -", stdin=json.dumps(box)))


def interruptions(source, relay, recorder):
    replace = "kubectl -n healthy delete cm settings; kubectl -n healthy create cm settings"
    with step("a new kind is recorded"):
        define_kind()
        soon(lambda: compare(source))
    with step("an outage with a compaction of etcd is a gap"):
        relay.cut()
        shell(f"{replace}; sleep 5; kubectl -n healthy delete service web")
        soon(lambda: has(shell("rutter log --dir all.log"), "Not recorded since"))
        relay.is_open = True
        soon(lambda: compare(source))
        soon(lambda: has(shell("rutter why -n value --dir all.log"), "has a gap"))
        assert re.search("has a gap.* did not answer", shell("rutter log --dir all.log"))
    with step("after kill -9 it is readable, and the same command continues"):
        recorder.kill()
        recorder.wait()
        has(shell("rutter log -n value --dir all.log"), "configmap/settings")
        shell(replace)
        with record("all"):
            soon(lambda: compare(source))
            text = has(shell("rutter log -n healthy --dir all.log"), "has a gap")
            assert "secret/" not in text, text
            has(shell("rutter record --to all.log", 1), "in use")
    with step("after a gap, neither a status nor a new key of the hash gives a wrong author"):
        shell("""K='kubectl -n scaled'; rutter record -n scaled --to gap --once
            $K scale deployment web --replicas 0; $K wait pods --all --for delete
            XDG_STATE_HOME=$PWD/other rutter record -n scaled --to gap --once""")
        text = shell("rutter log -n scaled --dir gap")
        assert re.search("somebody.*spec.replicas: 1 -> 0", text), text
        assert "secret/" not in text and "endpoints/" not in text, text
        has(shell("rutter why -n scaled service/web --dir gap", None), "--print --dir gap")
    with step("a changed Secret shows, but has no printed repair"):
        shell("""kubectl -n scaled patch secret login -p '{"stringData":{"password":"b"}}'
            rutter record -n scaled --to gap --once""")
        text = shell("rutter undo -n scaled secret/login --dir gap --print", 1)
        has(text, "secret/login is left out", "no command can repair this")
    with step("a custom kind is served without its definition"):
        shell("kubectl -n value create role boxes --verb list,watch --resource boxes")
        shell("kubectl -n value create rolebinding b --role boxes --serviceaccount default:viewer")
        shell("rutter record --kubeconfig viewer -n value --to boxes --once --omit-forbidden")
        has(shell("rutter asof now --dir boxes -- kubectl -n value get boxes"), "first")


def redeployments():
    """After a printed repair, the tool that has made the bad change deploys again."""
    Path("small/templates").mkdir(parents=True)
    Path("small/Chart.yaml").write_text("{apiVersion: v2, name: small, version: 1.0.0}")
    settings = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: app}\ndata: {WORKERS: '%s'}"
    Path("small/templates/app.yaml").write_text(settings % "{{ .Values.workers }}")
    config = json.loads(Path("admin").read_text())
    config["clusters"].append({"name": "b", "cluster": {"server": "https://127.0.0.1:1"}})
    config["contexts"].append({"name": "staging", "context": {"cluster": "b", "user": "a"}})
    Path("both").write_text(json.dumps(config | {"current-context": "staging"}))
    tools = {
        "release": "helm upgrade --install app small --set workers={}",
        "client-side": f'echo "{settings}" | sed s/%s/{{}}/ | kubectl apply -f -',
        "server-side": f'echo "{settings}" | sed s/%s/{{}}/ | kubectl apply --server-side -f -',
    }
    for tool, template in tools.items():
        with step(f"{tool}: the next deployment works after a repair from another context"):
            first, bad, good = (f"{template.replace('{}', it)} -n {tool}" for it in "4x8")
            shell(f"kubectl create namespace {tool}; {first}")
            Path("deploy").write_text(bad)
            shell(
                f"rutter record --kubeconfig both --context prod -n {tool} --to {tool} -- sh deploy"
            )
            shell(f"rutter undo -n {tool} cm/app --dir {tool} --print | KUBECONFIG=both sh -e")
            workers = f"kubectl -n {tool} get configmap app -o jsonpath={{.data.WORKERS}}"
            equal(shell(workers), "4")
            shell(good)
            equal(shell(workers), "8")


def printed_preconditions():
    """Each script takes back the creation of `a`, `b` and a Job, and the deletion of an owner."""
    for program in ("sh", "bash", "zsh"):
        kubectl = f"kubectl -n {program}"
        shell(f"kubectl create namespace {program}")
        uid = f"{kubectl} get configmap owner -o jsonpath={{.metadata.uid}}"
        shell(f"{kubectl} create configmap owner; {kubectl} create configmap owned")
        owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": shell(uid)}
        patch = json.dumps({"metadata": {"ownerReferences": [owner]}})
        shell(f"{kubectl} patch configmap owned -p '{patch}'")
        Path("mistakes").write_text(f"""{kubectl} create configmap a --from-literal k=1
            {kubectl} create configmap b; {kubectl} create job work --image a
            {kubectl} delete configmap owner; {kubectl} wait cm/owned --for delete || true""")
        shell(f"rutter record -n {program} --to {program}.log -- sh -e mistakes")
        log = shell(f"rutter log -n {program} --dir {program}.log cm/a -o json 2>/dev/null")
        undo = f"rutter undo -n {program} {json.loads(log)['revision']}..now --dir {program}.log"
        Path("repair").write_text(shell(f"{undo} --print 2>/dev/null"))
        names = f"{kubectl} get configmap a b owner owned --ignore-not-found -o name"

        with step(f"{program}: a repair stops at an object whose content has changed"):
            shell(f"{kubectl} label configmap a wanted=yes")
            shell(f"{program} repair", 1)
            equal(shell(names).split(), ["configmap/a", "configmap/b"])
        with step(f"{program}: a repair deletes what is unchanged, and restores an owner"):
            shell(f"{kubectl} label configmap a wanted-; {program} repair")
            equal(shell(names).split(), ["configmap/owner", "configmap/owned"])
            field = "{.metadata.ownerReferences[*].uid}"
            equal(shell(f"{kubectl} get configmap owned -o jsonpath='{field}'"), shell(uid))
            soon(lambda line=kubectl: equal(shell(f"{line} get jobs,pods -o name"), "") or True)
        with step(f"{program}: a repair spares a newer object of the same name and content"):
            shell(f"{kubectl} create configmap a --from-literal k=1")
            shell(f"{program} repair", 1)
            shell(f"{kubectl} get configmap a")


def exports():
    masters = "--as-group system:masters"
    Path("changes").write_text(f"""K='kubectl -n shared {masters}'
        $K --as ana set env deployment/web TOKEN=first-{SECRET}; sleep 2
        $K --as ben set env deployment/web TOKEN=second-{SECRET}; sleep 2
        $K --as cho delete service web; sleep 2""")
    shell("kubectl create namespace shared; kubectl apply -f -", stdin=application("shared"))
    record = "rutter record -n shared --to shared --conceal pods:env.value,cm:data.no --omit events"
    with step("rules leave out kinds and conceal fields, and cannot be forgotten later"):
        has(shell(f"{record} -- sh -e changes"), "cm:data.no matches no field")
        shell(f"grep -r -e {SECRET} -e ScalingReplicaSet shared", 1)
        has(shell("rutter asof now --dir shared -- kubectl get pods -A"), "pods:env.value")
        has(shell("rutter record -n shared --to shared --once", 1), "--conceal pods:env.value")
        has(shell("rutter record --to misspelled --once --omit confgmaps", 1), "no kind")
        has(shell("rutter record --to misspelled --once --conceal cm:dat", 1), "does not have")
    with step("an export with the audit log names the users, and all readers open it"):
        shell("gzip < audit > audit.gz")
        shell("rutter record export --dir shared --audit-log audit.gz --to shared.tar.gz")
        text = shell("rutter log -n shared --dir shared.tar.gz")
        found = re.findall(r"(\w+)/web +admin as (\w+)", text)
        equal(found, [("deployment", "ana"), ("deployment", "ben"), ("service", "cho")])
        for line in ("blame deployment/web", "diff 3s", "undo service/web --dry-run"):
            shell(f"rutter {line} -n shared --dir shared.tar.gz")
        has(shell("rutter restore -n shared svc/web --print --dir shared.tar.gz"), "--context prod")
        has(shell("rutter why -n shared deployment/web --dir shared.tar.gz", None), "web")
        has(shell("rutter asof now --dir shared.tar.gz -- kubectl get deploy -A"), "shared")
        shell("rutter replay --dir shared.tar.gz; rutter fork --from shared.tar.gz --to copy")
        shell("mkdir unpacked; tar -xzf shared.tar.gz -C unpacked; rutter replay --dir unpacked")
    with step("an export of a period has the same objects, and nothing from outside it"):
        revision = re.search(r"^ *(\d+) .*ben ", text, re.MULTILINE)[1]
        period = f"--since {int(revision) - 1} --until {revision}"
        shell(f"rutter export --dir shared.tar.gz {period} --keep-values --to part.tar.gz")
        text = has(shell("rutter log -n shared --dir part.tar.gz"), "ben")
        assert "ana" not in text and "cho" not in text, text
        objects = f"rutter asof {revision} --dir %s -- kubectl get all -A -o yaml 2>/dev/null"
        equal(shell(objects % "part.tar.gz"), shell(objects % "shared.tar.gz"))
    with step("a cut or foreign export, or a wrong audit log, gets one line and changes nothing"):
        shell("head -c -5 shared.tar.gz > cut.tar.gz; tar -czf foreign.tar.gz chart")
        for file, text in {
            "cut.tar.gz": "cut off",
            "foreign.tar.gz": "no export",
            "all": "no ex",
        }.items():
            for line in (
                f"log --dir {file}",
                f"console --no-open --dir {file}",
                f"fork --from {file} --to new",
                f"test run --from {file} -- true",
                f"record export --dir {file} --to new",
            ):
                equal(len(has(shell(f"rutter {line}", 1), text).splitlines()), 1)
        shell("head -c 2000 audit.gz > cut.gz")
        for file in ("missing", "all", "cut.gz", "chart", "/dev/null"):
            line = f"rutter record export --dir shared --audit-log audit {file} --to new"
            equal(len(has(shell(line, 1), file).splitlines()), 1)
        has(shell("rutter record export --dir shared --to shared.tar.gz", 1), "exists")
        equal(list(Path().glob("new*")), [])


def prepared_clusters():
    """`rutter test` and `rutter check` start from a recording that names other servers."""
    listener = socket.create_server(("127.0.0.1", 0))
    listener.setblocking(False)
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"]}
    hook = {"name": "guard.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"]}
    hook["rules"] = [rule | {"resources": ["podtemplates"]}]
    hook["clientConfig"] = {"url": f"https://127.0.0.1:{listener.getsockname()[1]}"}
    guard = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "guard"}}
    guard |= {"kind": "ValidatingWebhookConfiguration", "webhooks": [hook]}
    remote = {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService"}
    remote["metadata"] = {"name": "v1.far.example.com"}
    remote["spec"] = {"group": "far.example.com", "version": "v1", "versionPriority": 1}
    remote["spec"] |= {"groupPriorityMinimum": 1, "service": {"namespace": "far", "name": "far"}}
    Path("servers").write_text(json.dumps(guard) + json.dumps(remote))
    shell("""kubectl create -f servers; kubectl -n shared create quota few --hard secrets=1
        rutter record --to prepared --once; kubectl delete -f servers""")
    skipped = ["the admission webhooks of guard", "the aggregated server of v1.far.example.com"]
    template = {"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "a"}}
    template["template"] = {"spec": {"containers": [{"name": "a", "image": "a"}]}}
    Path("template").write_text(json.dumps(template))

    with step("a test starts with the recorded pods and nodes, and calls no recorded server"):
        pods = "kubectl -n shared get pods -o name"
        Path("scenario").write_text(f"""kubectl create -f template; kubectl api-resources >/dev/null
            sleep 2; {pods}; kubectl -n shared scale deployment web --replicas 3
            kubectl -n shared rollout status deployment/web --timeout 60s""")
        has(shell("rutter test run --from prepared -- sh -e scenario"), *skipped, shell(pods))
    with step("a check finds the recorded selectors, quotas and namespaces"):
        Path("same").write_text(application("shared", "2"))
        has(shell("rutter check same template --from prepared"), *skipped, "Errors: 0")
        changed = application("shared").replace('"app"', '"name"').replace('"login"', '"second"')
        Path("changed").write_text(changed + application("nowhere"))
        text = shell("rutter check changed --from prepared", 5)
        has(text, "changed:4: error: Secret second", "exceeded quota", "is immutable", "not found")
    with step("concealed values turn no other error of an update into a warning"):
        job = json.loads(shell("kubectl create job work --image a --dry-run=client -o json"))
        job["spec"]["template"]["spec"]["containers"][0]["env"] = [{"name": "A", "value": "b"}]
        Path("job").write_text(json.dumps(job))
        shell("""kubectl -n shared create -f job
            rutter record -n shared --to hashed --once --conceal pods:env.value""")
        check = "rutter check -n shared --from hashed -"
        has(shell(check, stdin=json.dumps(job)), "perhaps only because", "Errors: 0")
        has(shell(check, 5, json.dumps(job).replace('"image": "a"', '"image": "c"')), "Errors: 1")
        changed = application("shared").replace('"app"', '"name"')
        changed = changed.replace('"stringData"', '"type": "other", "stringData"')
        has(
            shell(check, 5, changed), "error: Secret login: type", "error: Deployment web: spec.sel"
        )
    with step("the recorded webhook was never called"), contextlib.suppress(BlockingIOError):
        assert not listener.accept()


def bad_input(source, other_cluster):
    port = source.connection.port
    with step("an object that is too deep, and a source that is silent at the end, are named"):
        deep = '{"a":' * 3_000 + "1" + "}" * 3_000
        path = "/apis/example.com/v1/namespaces/value/boxes"
        box = '{"apiVersion":"example.com/v1","kind":"Box","metadata":{"name":"deep"},"spec":['
        shell(f"kubectl create --raw {path} -f -", stdin=box + deep + "]}")
        pid = source.pids[1]
        silence = f"rutter record --to silent -- sh -c 'kill -STOP {pid}'"
        has(shell(f"trap 'kill -CONT {pid}' EXIT; {silence}", 6), "too large or deep")
        shell(f"kubectl delete --raw {path}/deep")
        has(shell("rutter log --dir silent"), "value/deep", "did not answer")
    with step("a command's exit code and last change are kept"):
        shell("rutter record --to run -- sh -c 'kubectl create cm last; exit 7'", 7)
        has(shell("rutter log --dir run"), "configmap/last")
    with step("wrong sources are refused, and the recording stays readable"):
        write_kubeconfig(Path("expired"), port, "expired")
        write_kubeconfig(Path("unreachable"), 1)
        for kubeconfig, text in {
            other_cluster: "another cluster",
            "expired": "log in again",
            "unreachable": "cannot be reached",
            "viewer": "with -n",
            "viewer -n value": "recording of",
        }.items():
            has(shell(f"rutter record --to run --once --kubeconfig {kubeconfig}", 1), text)
        has(shell("rutter record --to chart --once", 1), "no recording")
        has(shell("rutter log --dir run"), "configmap/last")
    if "mounted" in shell("mkdir disk; unshare -m mount -t tmpfs a disk && echo mounted", None):
        with step("after a full disk it is readable, and the same command continues"):
            script = """mount -t tmpfs -o size=16m a disk; head -c 900000 /dev/urandom > big
                rutter record --to disk/r -- sh -c 'cat /dev/zero > disk/filler
                    for name in a b c; do kubectl create cm big-$name --from-file big; done' &&
                    exit 1
                rutter asof now --dir disk/r -- kubectl get cm last
                mount -o remount,size=64m disk; rutter record --to disk/r --once
                rutter asof now --dir disk/r -- kubectl get cm big-c"""
            has(shell("unshare -m sh -e", stdin=script), "cannot be written", "has a gap")
    with step("the source got only reads, and no file has a Secret's value"):
        events = map(json.loads, Path("audit").read_text().splitlines())
        own = [it for it in events if it.get("userAgent", "").startswith("rutter-record/")]
        equal({event["verb"] for event in own}, {"get", "list", "watch"})
        encoded = base64.b64encode(SECRET.encode()).decode()
        shell(f"grep -r -e {SECRET} -e {encoded} all.log", 1)
        shell("grep -rq password all.log")


def main(home):
    other_cluster = os.path.abspath(os.environ["KUBECONFIG"])
    os.chdir(home)
    helm = Path(KUBECTL).with_name("helm-for-1.35")
    for name, program in {"rutter": RUTTER, "kubectl": KUBECTL, "helm": helm}.items():
        Path(name).symlink_to(program)
    os.environ |= {"PATH": f"{home}:{os.environ['PATH']}", "XDG_STATE_HOME": f"{home}/state"}
    with kubernetes(home) as source:
        install(source)
        relay = Relay(source.connection.port)
        for user in ("all", "viewer"):
            write_kubeconfig(home / user, relay.port, shell(f"kubectl create token {user}").strip())
        with record("all") as recorder:
            with step("the watches of some sixty kinds share their connections"):
                assert relay.accepted < 25, relay.accepted
            with record("viewer", "-n", "value"):
                incidents(source)
            readers()
            interruptions(source, relay, recorder)
        redeployments()
        printed_preconditions()
        exports()
        prepared_clusters()
        bad_input(source, other_cluster)


if __name__ == "__main__":
    try:
        with tempfile.TemporaryDirectory() as folder:
            main(Path(folder))
    except servers.Unavailable as error:
        print(f"SKIPPED {error}")
    done()
