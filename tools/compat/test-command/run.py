"""run.py [dask | deployment | injected]...: tests `rutter test`. An argument selects a whole search
for faults instead, which takes minutes."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))
from tap import done, equal, eventually, free_ports, step  # noqa: E402

RUTTER = os.environ["RUTTER"]
ORDER = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "a", "labels": {"order": "a"}},
}
CREATE = f"echo '{json.dumps(ORDER)}' | kubectl create --validate=false -f -; sleep 3"
# Each fault, and what it does to the operator with the bug of its kind.
INJECTED = {
    "late:patch:configmaps:1": "data.phase: Pending instead of Ready",
    "lost:create:secrets:1": "instead of 1",
    "refused:create:secrets:1": "secrets/a is missing",
    "crash:patch:configmaps:1": "secrets/a is missing",
    "stale:create:secrets:1": "instead of 1",
    "lag:watch:secrets:1": "instead of 1",
    "expired:watch:configmaps:2": "1 instead of 0",
}


def run(*line, code=0):
    ran = subprocess.run(line, capture_output=True, text=True)
    assert ran.returncode == code, f"{line}: {ran.returncode}\n{ran.stdout}{ran.stderr}"
    return ran.stdout + ran.stderr


def report_of(controller, scenario, *flags):
    line = [RUTTER, "test", "run", "-o", "json", "--controller", controller, *flags]
    progress = None if sys.argv[1:] else subprocess.PIPE
    ran = subprocess.run(
        [*line, "--", "sh", "-ec", scenario], stdout=subprocess.PIPE, stderr=progress, text=True
    )
    assert ran.stdout, ran.stderr
    report = json.loads(ran.stdout)
    codes = {"findings": 5, "unconfirmed": 7, "leftOut": 6}
    equal(ran.returncode, next((code for name, code in codes.items() if report[name]), 0))
    if sys.argv[1:]:
        print(json.dumps(report, indent=1))
    return report


def search(controller, scenario, *flags):
    """The findings by fault."""
    findings = report_of(controller, scenario, *flags)["findings"]
    return {finding["fault"]: str(finding["symptoms"]) for finding in findings}


def object_of_each_kind(result):
    """Returns objects that differ only by `result`, in a label and in the data that they have."""
    text = (HERE.parent / "kube-apiserver/objects.yaml").read_text()
    text = text.replace("NAMESPACE", "default").replace("NAME", "each")
    kinds = {one["kind"]: one for one in yaml.safe_load(text)["objects"]}
    for one in kinds.values():
        one["metadata"] = {"name": "each"} | one.get("metadata", {})
        one["metadata"]["labels"] = {"result": result}
    address = {"good": "192.0.2.7", "bad": "192.0.2.8"}[result]
    kinds["ConfigMap"]["data"] = {"generation": result, "ca.crt": result, "server": address}
    year, digit, rules = {"good": (2030, "1", []), "bad": (1999, "0", [{}])}[result]
    kinds["ConfigMap"]["data"]["expires"] = f"{year}-01-01T00:00:00Z"
    token = f"{digit * 8}-0000-4000-8000-000000000000"
    kinds["Secret"]["stringData"] = {"password": result, "token": token}
    kinds["NetworkPolicy"]["spec"] = {"podSelector": {}, "ingress": rules}
    return list(kinds.values())


def every_kind():
    for result in ("good", "bad"):
        objects = {"apiVersion": "v1", "kind": "List", "items": object_of_each_kind(result)}
        Path(result).write_text(json.dumps(objects))
    controller = """kubectl label service kubernetes seen=yes
        if kubectl create configmap first; then result=good; else result=bad; fi
        kubectl annotate serviceaccount default result=$result
        kubectl create --validate=false -f $result && kubectl get configmaps --watch"""
    flags = ["--fault=refused:create:configmaps:1", "--nodes=0", "--settle=1s", "--quiet=2s"]
    flags += ["--ignore=roles", "--ignore=rolebindings:metadata.labels"]
    report = report_of(controller, "true", *flags)

    with step("no field of a constant object is called random, whatever its kind"):
        equal(report["notCompared"], [])
    with step("a changed field of each kind is found, or the report says that it is not compared"):
        left_out = ["controllerrevisions", "events", "ipaddresses", "leases"]
        equal(report["uncomparedWrites"], [*left_out, "services/kubernetes"])
        texts = [symptom["text"] for symptom in report["findings"][0]["symptoms"]]
        found = [text for text in texts if text.endswith("labels.result: bad instead of good")]
        written = [text for text in found if not text.startswith(("other", "endpointslices of"))]
        equal(len(written), len(objects["items"]) - len(left_out) - len(report["ignored"]))
        assert not [text for text in texts if text.startswith("role")], texts
    with step("a change of an object that the cluster starts with is found"):
        changed = "serviceaccounts/default  metadata.annotations.result: bad instead of good"
        assert changed in texts, texts
    with step("the values of Secrets and ConfigMaps are compared, whatever their keys are called"):
        for text in (
            "secrets/each  data.password: one value instead of another",
            "configmaps/each  data.generation: bad instead of good",
            "configmaps/each  data.ca.crt: bad instead of good",
            "configmaps/each  data.server: 192.0.2.8 instead of 192.0.2.7",
        ):
            assert text in texts, (text, texts)
    with step("an empty object is compared, and so is a constant that looks like a time or a uid"):
        for text in ("ingress[0]: {} instead of nothing", "expires: 1999-", "token: one value"):
            assert text in str(texts), (text, texts)
    with step("a finding has no value of a Secret"):
        assert "-0000-4000-8000-" not in str(report), report


def other_node():
    with step("the scheduler's choice of a node is no finding, also not in a volume"):
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = {"kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec}
        spec = {"containers": [{"name": "a", "image": "a"}]}
        spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
        pod = {"kind": "Pod", "metadata": {"name": "db"}, "spec": spec}
        objects = (json.dumps({"apiVersion": "v1"} | one) for one in (claim, pod))
        Path("db.yaml").write_text("\n---\n".join(objects))
        controller = """if kubectl create configmap first; then full=n1; else full=n2; fi
            kubectl create configmap first; kubectl cordon $full
            kubectl create --validate=false -f db.yaml; kubectl get configmaps --watch"""
        flags = ["--fault=refused:create:configmaps:1", "--nodes=2", "--settle=10s", "--quiet=2s"]
        report = report_of(controller, "kubectl wait pod/db --for condition=Ready", *flags)
        equal((report["findings"], report["unconfirmed"]), ([], []))
    with step("the search fails if the controller has written nothing"):
        flags = ["--fault=lag:watch:configmaps:1", "--nodes=0", "--settle=1s", "--quiet=1s"]
        search_line = [RUTTER, "test", "run", *flags, "--controller"]
        scenario = ["--", "kubectl", "create", "configmap", "a"]
        watching = "kubectl get configmaps --watch"
        assert "wrote nothing" in run(*search_line, watching, *scenario, code=1)
    with step("the search fails if it cannot try one of the named faults"):
        writing = [f"kubectl create configmap b; {watching}", "--fault=lost:create:secrets:1"]
        assert "not tried: lost:create:secrets:1" in run(*search_line, *writing, *scenario, code=6)


def skipped_version():
    with step("a race after a pause that is longer than --quiet is found"):
        controller = """kubectl get configmaps --watch & kubectl create configmap first; sleep 9
            kubectl create configmap late; wait"""
        flags = ["--fault=refused:create:configmaps:2", "--nodes=0", "--settle=20s", "--quiet=2s"]
        assert "late is missing" in str(search(controller, "true", *flags))
    with step("an operator that skips a version of a Deployment has no finding"):
        controller = """kubectl create configmap first && kubectl create deployment web --image a:1
            kubectl create deployment web --image a:2; kubectl set image deployment/web a=a:2
            kubectl create configmap first; kubectl get configmaps --watch"""
        flags = ["--fault=refused:create:configmaps:1", "--settle=60s", "--quiet=3s"]
        report = report_of(controller, "kubectl rollout status deployment/web", *flags)
        equal((report["findings"], report["unconfirmed"], report["unsteady"]), ([], [], []))


def injected(is_whole=True):
    def find(bug, faults, settle):
        scenario = CREATE + ("; kubectl delete cm a" if bug == "expired" else "")
        if bug == "expired":
            scenario = scenario.replace('"kind"', '"data": {"phase": "Ready"}, "kind"')
        flags = ["--faults"] if is_whole else [f"--fault={fault}" for fault in faults]
        flags += ["--nodes=0", "--quiet=4s", f"--settle={settle}s"]
        return search(f"{sys.executable} {HERE}/faulty_operator.py {bug}", scenario, *flags)

    with ThreadPoolExecutor(4) as pool:
        correct = pool.submit(find, "none", INJECTED, 60)
        found = {fault: pool.submit(find, fault.split(":")[0], [fault], 5) for fault in INJECTED}
    for fault, text in INJECTED.items():
        with step(f"{fault} finds its injected bug"):
            assert text in found[fault].result().get(fault, ""), found[fault].result()
    with step("the operator without a bug has no finding"):
        equal(correct.result(), {})


def dask():
    with step("the two known bugs of Dask's operator are found"):
        home = Path(os.environ["COMPAT_WORK"]) / "dask"
        run(sys.executable, "-m", "venv", home)
        run(home / "bin/pip", "install", "dask-kubernetes==2026.3.0", "kopf==1.45.2")
        package = next(home.glob("lib/*/site-packages/dask_kubernetes/operator"))
        found = search(
            f"{home}/bin/kopf run -A --standalone -m dask_kubernetes.operator.controller",
            f"kubectl create --validate=false -f {next(package.rglob('simplecluster.yaml'))}",
            "--faults",
            f"--setup={next(package.rglob('crds'))}",
        )
        assert "Pending instead of Running" in found["late:create:daskworkergroups:1"]
        assert "daskworkergroups/simple-default is missing" in found["lost:create:services:1"]


def deployment():
    with step("kube-controller-manager's Deployment controller has no finding"):
        folder = run(HERE.parents[1] / "scripts/conda-package", "kubernetes-server=1.34.3")
        controller = f"{folder.split()[0]}/kube-controller-manager --kubeconfig $KUBECONFIG"
        controller += " --controllers deployment,replicaset --leader-elect=false --secure-port 0"
        scenario = """kubectl create deployment web --image web:1
            kubectl rollout status deployment/web
            kubectl set image deployment/web web=web:2"""
        equal(search(controller, scenario, "--faults", "--without=deployment,replica_set"), {})


def clusters():
    def is_running():
        return subprocess.run(["pgrep", "-fx", daemon], capture_output=True).returncode == 0

    with step("a test gets a cluster with nodes, and its log is kept if it fails"):
        script = """kubectl create deployment web --image web --replicas 3
            kubectl rollout status deployment/web --timeout 60s
            kubectl get node -l topology.kubernetes.io/zone=zone-3 | grep n3
            kubectl run bad --image a --restart Never --annotations rutter.dev/hollow=crash
            kubectl wait pod/bad --for jsonpath={.status.phase}=Failed --timeout 60s; exit 7"""
        run(RUTTER, "test", "run", "--nodes=3", "--zones=3", "--", "sh", "-ec", script, code=7)
        assert "pod/bad" in run(RUTTER, "log", "--dir", "rutter-test-1")
    with step("the command's output stays out of the JSON"):
        line = [RUTTER, "test", "run", "--nodes=0", "-o", "json", "--", "echo", "text"]
        ran = subprocess.run(line, capture_output=True, text=True)
        equal((json.loads(ran.stdout), ran.stderr), ({"exitCode": 0, "log": None}, "text\n"))
    with step("no process outlives a test, also after kill -9"):
        daemon = f"sleep 9{os.getpid()}"
        line = [RUTTER, "test", "run", "--nodes=0", "--", "sh", "-c"]
        run(*line, f"setsid -f env -i {daemon}; sleep 0.5")
        assert not is_running() and not Path("rutter-test-2").exists()
        line.append(f"sleep 0.5; setsid -f {daemon}; {daemon}")
        for kill in (os.kill, os.killpg):
            with subprocess.Popen(line, start_new_session=True) as process:
                eventually("the daemon's start", is_running)
                kill(process.pid, signal.SIGKILL)
            eventually("the daemon's end", lambda: not is_running())


def large_setup():
    with step("--setup takes more than fits into a request, in any order"):

        def manifest(kind, name, **fields):
            metadata = {"name": name} | ({} if kind == "Namespace" else {"namespace": "large"})
            return json.dumps({"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields})

        manifests = [manifest("ResourceQuota", "few", spec={"hard": {"pods": 1, "secrets": 4}})]
        manifests += [manifest("Pod", "p", spec={"containers": [{"name": "a", "image": "a"}]})]
        manifests += [manifest("Secret", name, data={"a": "a" * 900_000}) for name in "abcd"]
        manifests += [manifest("Namespace", "large")]
        Path("large.yaml").write_text("\n---\n".join(manifests))
        listing = "kubectl get pods,secrets --namespace large --output name".split()
        listed = run(RUTTER, "test", "run", "--setup=large.yaml", "--", *listing)
        equal(listed.split(), ["pod/p", "secret/a", "secret/b", "secret/c", "secret/d"])


def prepared_clusters():
    def test(script, *flags, code=0):
        return run(RUTTER, "test", "run", *flags, "--", "sh", "-ec", script, code=code)

    with step("a saved cluster has the very last write"):
        test("kubectl create configmap last", "--nodes=0", "--save=brief")
        test("kubectl get configmap last", "--from=brief")

    with step("a test starts from a saved cluster, and leaves that unchanged"):
        script = """kubectl create secret generic login --from-literal password=private
            kubectl create deployment web --image web --replicas 2
            kubectl rollout status deployment/web --timeout 60s; kubectl get pods -o name > pods"""
        test(script, "--nodes=2", "--save=base")
        script = """sleep 2; kubectl get pods -o name | cmp - pods; kubectl get nodes -o name
            kubectl get secret login -o jsonpath={.data.password} | base64 -d
            kubectl delete secret login >&2; kubectl rollout restart deployment/web >&2
            kubectl rollout status deployment/web --timeout 60s >&2"""
        for _ in range(2):
            assert test(script, "--from=base").startswith("node/n1\nnode/n2\nprivate")
        assert "has files" in test("true", "--save=base", code=1)
        assert "does not exist" in test("true", "--from=missing", code=1)
    with step("with --faults, the objects of --from are compared too"):
        controller = """kubectl create configmap first || kubectl label secret login broken=yes
            kubectl get configmaps --watch"""
        flags = ["--fault=refused:create:configmaps:1", "--from=base", "--settle=1s", "--quiet=2s"]
        report = report_of(controller, "true", *flags)
        assert "secrets/login  metadata.labels.broken" in str(report["findings"]), report
    with step("nodes take their size, labels, taints and devices from manifests"):
        large = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "gpu"}}
        large["metadata"]["labels"] = {
            "node-role.kubernetes.io/gpu": "",
            "kubernetes.io/arch": "arm64",
        }
        large["spec"] = {"taints": [{"key": "gpu", "effect": "NoSchedule"}]}
        size = {"cpu": "3500m", "memory": "7Gi", "pods": "17", "example.com/gpu": "2"}
        large["status"] = {"capacity": size | {"cpu": "4"}, "allocatable": size}
        Path("nodes").write_text(json.dumps(large))
        container = {"name": "a", "image": "a", "resources": {"limits": {"example.com/gpu": "2"}}}
        pod = {"tolerations": [{"key": "gpu", "operator": "Exists"}], "containers": [container]}
        script = f"""for name in a b c; do
              kubectl run $name --image a --overrides '{json.dumps({"spec": pod})}' > /dev/null
            done; kubectl wait pod/a pod/b --for condition=Ready --timeout 60s > /dev/null
            kubectl get node/gpu-2 pod/c -o json"""
        node, pod = json.loads(test(script, "--nodes=2", "--nodes-from=nodes"))["items"]
        equal({name: node["status"]["allocatable"][name] for name in size}, size)
        assert large["metadata"]["labels"].items() <= node["metadata"]["labels"].items(), node
        equal(
            (node["spec"]["taints"], pod["status"]["phase"]), (large["spec"]["taints"], "Pending")
        )
        Path("nodes").write_text(json.dumps(large).replace("7Gi", "7 GB"))
        assert "nodes:1: " in test("true", "--nodes-from=nodes", code=1)
    with step("a cluster can have 1,000 nodes"):
        equal(test("kubectl get nodes | grep -c ' Ready'", "--nodes=1000"), "1000\n")
    with step("only the pods of Jobs end, unless a flag says how long pods run"):
        script = """exec > /dev/null 3>&2; kubectl run plain --image a --restart OnFailure
            kubectl create job work --image a; kubectl wait pod/plain --for condition=Ready
            %s; kubectl get pods -o jsonpath={.items[*].status.phase} >&3"""
        job = "kubectl wait job/work --for condition=Complete"
        equal(test(script % job), "Running Succeeded")
        equal(test(script % "sleep 3", "--pods-run-for=forever"), "Running Running")
        plain = "kubectl wait pod/plain --for jsonpath={.status.phase}=Succeeded"
        equal(test(script % f"{job}; {plain}", "--pods-run-for=5s"), "Succeeded Succeeded")


@contextlib.contextmanager
def envtest(**variables):
    """Starts the server as envtest does, and yields a function that runs kubectl."""

    def kubectl(words, code=0):
        login = ["--client-certificate=user.crt", "--client-key=user.key", "--kubeconfig=/dev/null"]
        return run(
            "kubectl",
            f"-shttps://127.0.0.1:{port}",
            "--insecure-skip-tls-verify",
            *login,
            *words.split(),
            code=code,
        )

    port = free_ports(1)[0]
    line = [
        "assets/kube-apiserver",
        f"--secure-port={port}",
        "--cert-dir=.",
        "--client-ca-file=apiserver.crt",
        "--disable-admission-plugins=ServiceAccount",
        "--service-cluster-ip-range=10.0.0.0/24",
    ]
    with subprocess.Popen(line, env=os.environ | variables) as process:
        try:
            eventually("the server", lambda: kubectl("get --raw /healthz"), retry_on=AssertionError)
            yield kubectl
        finally:
            process.terminate()
    equal(process.returncode, 0)


def assets():
    run(RUTTER, "test", "assets", "--to", "assets")
    signed = "-CA apiserver.crt -CAkey apiserver.key -addext basicConstraints=CA:FALSE"
    for name, more in (("apiserver", ""), ("user", signed)):
        key = f"-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key"
        subject = f"-subj /O=system:masters/CN={name}"
        run(*f"openssl req -x509 {key} -out {name}.crt {subject} {more}".split())

    with step("envtest's server has envtest's admission, and no controllers"), envtest() as kubectl:
        kubectl("create namespace a")
        kubectl("-n a run web --image web")
        kubectl("-n a create serviceaccount default")
        assert "clusterIP: 10.0.0." in kubectl(
            "-n a expose pod web --port 80 --external-ip 192.0.2.1 -o yaml"
        )
        assert "matchLabels" in kubectl("-n a create job work --image a -o yaml")
        kubectl("delete namespace a --timeout 2s", code=1)
        equal(kubectl("-n a get pods -o name"), "pod/web\n")
    with step("controllers can be switched on, and the log can be kept"):
        with envtest(
            RUTTER_TEST_CONTROLLERS="garbage,namespace", RUTTER_TEST_KEEP="kept"
        ) as kubectl:
            kubectl("create namespace a")
            kubectl("-n a create cronjob daily --image a --schedule @daily")
            kubectl("-n a create job work --from cronjob/daily")
            kubectl("-n a delete cronjob daily --cascade=foreground --timeout 60s")
            eventually("the Job's deletion", lambda: kubectl("-n a get jobs -o name") == "")
            kubectl("delete namespace a --timeout 60s")
        assert "cronjob/daily" in run(RUTTER, "log", "-A", "--dir", "kept/rutter-test-1")
    with step("a setting without effect is refused by name"):
        for flag in (
            "--feature-gates=Future=true",
            "--enable-admission-plugins=Future",
            "--Future",
        ):
            assert "Future" in run("assets/kube-apiserver", flag, code=1)


with tempfile.TemporaryDirectory() as work:
    os.chdir(work)
    Path("kubectl").symlink_to(Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35")
    os.environ |= {"PATH": f"{work}:{os.environ['PATH']}", "KUBECACHEDIR": f"{work}/cache"}
    for chosen in sys.argv[1:]:
        {"dask": dask, "deployment": deployment, "injected": injected}[chosen]()
    if not sys.argv[1:]:
        clusters()
        large_setup()
        prepared_clusters()
        assets()
        every_kind()
        other_node()
        skipped_version()
        injected(is_whole=False)
done()
