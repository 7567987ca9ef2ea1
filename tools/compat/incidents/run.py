#!/usr/bin/env python3
"""Stages incidents on a cluster of its own, and judges the answers of `rutter why`. See
../README.md. Standard library only, unless `recorded.py` runs it."""

import contextlib
import os
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parents[1] / "testing")]
import catalog  # noqa: E402 (the path must be set first)
import clusters  # noqa: E402
import shop_images  # noqa: E402
import tap  # noqa: E402
from manifests import IMAGE  # noqa: E402
from own_cluster import OwnCluster  # noqa: E402
from shop import Shop  # noqa: E402

# A shop has about four pods during a rollout, and the node runs at most 110.
CONCURRENT_INCIDENTS_MAX = 20
# With more, a kubelet on two cores reports its pods half a minute late.
CONCURRENT_RECORDED_MAX = 9
# The start of its pods is the expensive part of an incident, so the starts are spread out.
START_PAUSE_SECONDS = 2
REPORT_LOCK = threading.Lock()


def prepare_environment(cluster):
    """Lets an offered command run as it is printed."""
    home = cluster.home
    tools = Path(os.environ["COMPAT_TOOLS"])
    (home / "rutter").symlink_to(Path(os.environ["RUTTER"]).resolve())
    (home / "kubectl").symlink_to((tools / "kubectl-1.35").resolve())
    (home / "helm").symlink_to((tools / "helm-for-1.35").resolve())
    os.environ["PATH"] = f"{home}:{os.environ['PATH']}"
    os.environ["HOME"] = str(home)
    os.environ["KUBECONFIG"] = cluster.kubeconfig


def start_cluster(stack):
    if home := os.environ.get("KUBERNETES_HOME"):
        from real_kubernetes import RecordedKubernetes

        return RecordedKubernetes(stack, Path(home))
    return OwnCluster(stack)


def start_proxy(stack, kubeconfig):
    """Returns the URL at which this server takes requests without credentials."""
    [port] = clusters.free_ports(1)
    line = ["kubectl", "proxy", "--port", port, "--kubeconfig", kubeconfig]
    proxy = stack.enter_context(clusters.Process(line, "Starting to serve"))
    # In a background job of a shell, kubectl ignores the SIGINT that ends a Process.
    stack.callback(proxy.terminate)
    return f"http://127.0.0.1:{port}"


def run_incident(incident, cluster, proxies, output):
    # The incident's name would match the patterns that an answer is searched for.
    namespace = f"shop-{list(catalog.INCIDENTS).index(incident.name)}"
    shop = Shop(namespace, cluster, proxies, output / incident.name)
    began = time.monotonic()
    failure = None
    try:
        with shop:
            shop.open()
            incident.stage(shop)
    except Exception as error:  # noqa: BLE001 (a failed incident must not end the suite)
        failure = f"{type(error).__name__}: {error}"

    scores = " then ".join(shop.scores) or "no score"
    with REPORT_LOCK:
        tap.report(incident.name, failure)
        print(f"# {incident.name}: {scores}, {time.monotonic() - began:.0f} s", flush=True)


def run_alone(incident):
    """Runs this suite again for one incident, in other namespaces of the kernel."""
    process = subprocess.run(
        [HERE.parents[1] / "scripts/isolated", sys.executable, __file__],
        env=os.environ | {"INCIDENTS": incident.name},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    with REPORT_LOCK:
        print(process.stdout, end="", flush=True)
        if process.returncode != 0:
            tap.FAILED.append(incident.name)


def main():
    incidents = catalog.selected(has_kubernetes="KUBERNETES_HOME" in os.environ)
    with contextlib.ExitStack() as stack:
        output = Path(os.environ.get("OUT") or stack.enter_context(tempfile.TemporaryDirectory()))
        output.mkdir(parents=True, exist_ok=True)
        cluster = start_cluster(stack)
        prepare_environment(cluster)
        shop_images.load(cluster, IMAGE)
        proxies = [
            start_proxy(stack, it) for it in (cluster.kubeconfig, cluster.history_kubeconfig)
        ]

        pool = ThreadPoolExecutor(
            CONCURRENT_RECORDED_MAX if cluster.is_recorded else CONCURRENT_INCIDENTS_MAX
        )
        stack.callback(pool.shutdown, wait=False, cancel_futures=True)
        runs = []
        for incident in incidents:
            if incident.is_alone and len(incidents) > 1:
                runs.append(pool.submit(run_alone, incident))
            else:
                runs.append(pool.submit(run_incident, incident, cluster, proxies, output))
            time.sleep(START_PAUSE_SECONDS)
        for run in runs:
            run.result()


if os.geteuid() == 0:
    main()
else:
    print("SKIPPED incidents: containers need root")
tap.done()
