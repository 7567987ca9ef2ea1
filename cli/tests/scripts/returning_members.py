#!/usr/bin/env python3
"""A pod's toleration of a lost node ends during an outage of the members. The node may have
returned meanwhile, so the pod must get its whole toleration again, however the outage ends.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --fork returning_members.py EMPTY-DIRECTORY
"""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "tools/testing"))
import clusters  # noqa: E402

TOLERATION_SECONDS = 12
PATIENCE_SECONDS = 120


def output(line, **options):
    return subprocess.check_output(line.split(), text=True, **options)


def within(what, condition):
    errors = (subprocess.CalledProcessError,)
    return clusters.eventually(what, condition, PATIENCE_SECONDS, pause=0.5, retry_on=errors)


def kubectl(words, **options):
    return output(f"kubectl --cache-dir=cache --kubeconfig=m1/admin.kubeconfig {words}", **options)


def create(kind, metadata, spec):
    text = json.dumps({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec})
    within(kind, lambda: kubectl("apply --server-side --validate=false -f -", input=text))


def start(number, flags=""):
    addresses = f"--api 127.0.0.1:{6443 + number} --link 127.0.0.1:{6543 + number}"
    words = f"control --name m{number} --dir m{number} {addresses} {flags}"
    member = clusters.start(["rutter"], *words.split(), log=f"m{number}.log")
    member.wait_until_ready()
    return member


def waits_again(name, member, how, resume):
    """Interrupts `member` for longer than a new pod tolerates, and then times the eviction."""
    limited = {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": TOLERATION_SECONDS}
    containers = [{"name": "c", "image": "rutter.dev/hello"}]
    spec = {"nodeName": "lost", "containers": containers, "tolerations": [limited]}
    create("Pod", {"name": name}, spec)
    member.send_signal(how)
    time.sleep(TOLERATION_SECONDS + 1)

    returned = time.monotonic()
    resume()
    deleted = f"get pod {name} -o jsonpath={{.metadata.deletionTimestamp}}"
    within("the eviction", lambda: kubectl(deleted))
    waited = time.monotonic() - returned
    print(f"{name}: the pod was evicted {waited:.1f} s after the outage", flush=True)
    # The leader looks for an outage once a second, and less often on a busy machine.
    return waited > TOLERATION_SECONDS / 2


os.chdir(sys.argv[1])
os.umask(0o077)
output("ip link set lo up")
first = start(1, "--found")
# Without this label, evictions would pause because all nodes are lost.
labels = {"node.kubernetes.io/exclude-disruption": ""}
create("Node", {"name": "lost", "labels": labels}, {})
within("the taint", lambda: "NoExecute" in kubectl("get node lost -o json"))

results = [
    waits_again("pause", first, signal.SIGSTOP, lambda: first.send_signal(signal.SIGCONT)),
    waits_again("restart", first, signal.SIGKILL, lambda: start(1)),
]
Path("token").write_text(within("a token", lambda: output("rutter token --dir=m1 --role=member")))
second = start(2, "--join 127.0.0.1:6544 --token-file token")
results.append(waits_again("no-majority", second, signal.SIGKILL, lambda: start(2)))
assert all(results), "a pod was evicted before its node could report"
