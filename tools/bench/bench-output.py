#!/usr/bin/env python3
"""bench-output.py RUTTER: prints the section on what a node pays for following the output of its
containers. Needs root and a quiet machine. The cluster runs in namespaces of its own."""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

TOOLS = Path(__file__).resolve().parents[1]
sys.path += [str(TOOLS / folder) for folder in ("compat", "compat/kube-apiserver", "testing")]
import clusters
import servers  # type: ignore[import-not-found]
from kubelet import images  # type: ignore[import-not-found]

RUTTER = os.path.abspath(sys.argv[1])
PODS = 50
SETTLE_SECONDS = 10
MEASURED_SECONDS = 40
PATIENCE = 120
IMAGE = "example.com/busybox:1"
PODS_PATH = "/api/v1/namespaces/default/pods"
GATE = "example.com/followed"
# The lines that each pod prints in a second.
CASES = {
    "all are quiet": [0] * PODS,
    "each prints 200 lines a second": [200] * PODS,
    "one prints 10,000 lines a second": [10_000] + [0] * (PODS - 1),
}
LINES = [
    '{"level":"info","time":1799990000,"msg":"request complete","status":200,"ms":12}',
    'time=2027-01-10T06:00:00Z level=info msg="order stored" order=18273 items=3',
    'I0110 06:00:00.000001       1 controller.go:118] "Synced" object="shop/web"',
    '10.42.0.1 - - [10/Jan/2027:06:00:00 +0000] "GET /cart HTTP/1.1" 200 512',
    "stored the cart of customer 18273 with 3 items in 12 ms",
]
PRINTS = "while :; do /bin/busybox cat /lines/$0; /bin/busybox sleep 1; done"
METHOD = f"""\
The figures are the CPU time of `rutter node` in {MEASURED_SECONDS} s, in percent of a core. A node
follows only ready pods, so a readiness gate switches that on for the same {PODS} pods. They print
five formats in turn. The node reads every line of the second case, and samples in the third.
Afterwards each pod prints errors, and must get its fact."""


def pod(number: int, folder: Path) -> dict[str, Any]:
    container = {
        "name": "prints",
        "image": IMAGE,
        "command": ["/bin/busybox", "sh", "-c", PRINTS, str(number)],
        "volumeMounts": [{"name": "lines", "mountPath": "/lines"}],
    }
    spec = {
        "readinessGates": [{"conditionType": GATE}],
        "terminationGracePeriodSeconds": 0,
        "containers": [container],
        "volumes": [{"name": "lines", "hostPath": {"path": str(folder)}}],
    }
    return {"metadata": {"name": f"prints-{number}"}, "spec": spec}


def set_output(folder: Path, rates: list[int], lines: list[str]) -> None:
    for number, rate in enumerate(rates):
        text = "".join(f"{lines[index % len(lines)]}\n" for index in range(rate))
        (folder / str(number)).write_text(text)


def send(cluster: clusters.Cluster, method: str, path: str, body: object = None) -> Any:
    media = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
    content = json.dumps(body) if body else ""
    answer = servers.cluster(cluster.kubeconfig).send(method, path, media, content)
    assert answer["code"] < 300, answer
    return answer["body"]


def await_condition(cluster: clusters.Cluster, name: str) -> None:
    def has_it(one: Any) -> bool:
        conditions = one["status"].get("conditions", [])
        return any(own["type"] == name and own["status"] == "True" for own in conditions)

    def all_have_it() -> bool:
        return sum(map(has_it, send(cluster, "GET", PODS_PATH)["items"])) == PODS

    clusters.eventually(f"pods with {name}", all_have_it, PATIENCE, 1)


def percent_of_core(folder: Path, rates: list[int]) -> float:
    pid = int(subprocess.check_output(["pgrep", "--oldest", "--full", "rutter node "]))
    # The process's CPU clock (clock_getcpuclockid) counts nanoseconds.
    clock = ~pid << 3 | 2
    set_output(folder, rates, LINES)
    time.sleep(SETTLE_SECONDS)
    before = time.clock_gettime(clock)
    time.sleep(MEASURED_SECONDS)
    return 100 * (time.clock_gettime(clock) - before) / MEASURED_SECONDS


def measure(home: Path) -> None:
    """Runs inside the namespaces, and prints the table."""
    folder = home / "lines"
    folder.mkdir()
    set_output(folder, [0] * PODS, LINES)
    layer = images.archive({"bin": None, "bin/busybox": images.busybox()})
    (home / "image.tar").write_bytes(images.image(IMAGE, layer, {}))

    with clusters.up([RUTTER], members=1, below=home) as cluster:
        loading = cluster.run("image", "load", home / "image.tar", "--dir", cluster.directory)
        loading.check_returncode()
        for number in range(PODS):
            send(cluster, "POST", PODS_PATH, pod(number, folder))
        await_condition(cluster, "ContainersReady")
        without = [percent_of_core(folder, rates) for rates in CASES.values()]

        opened = {"status": {"conditions": [{"type": GATE, "status": "True"}]}}
        for number in range(PODS):
            send(cluster, "PATCH", f"{PODS_PATH}/prints-{number}/status", opened)
        await_condition(cluster, "Ready")
        followed = [percent_of_core(folder, rates) for rates in CASES.values()]

        # A node that did not read the output would appear cheap.
        set_output(folder, [20] * PODS, ["ERROR the payment has failed"])
        await_condition(cluster, "rutter.dev/OutputFails")

    print(f"| {PODS} pods | not followed | followed | cost |\n" + "| --- " * 4 + "|")
    for case, before, after in zip(CASES, without, followed, strict=True):
        print(f"| {case} | {before:.2f} | {after:.2f} | {after - before:.2f} |")


def main() -> None:
    if len(sys.argv) > 2:
        measure(Path(sys.argv[2]))
        return
    print("## Following the output of containers\n", flush=True)
    if os.geteuid() != 0:
        print("Not measured: the benchmark needs root.")
        return
    print("measuring for about six minutes", file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="bench-") as home:
        line = [str(TOOLS / "scripts/isolated"), sys.executable, "-B", __file__, RUTTER, home]
        subprocess.run(line, check=True)
    print(f"\n{METHOD}")


main()
