#!/usr/bin/env python3
"""bench-backup.py RUTTER [OBJECTS]: prints the section on backup and recovery. It measures how far
`rutter backup --follow` is behind under load, and how soon a recovered cluster accepts a write."""

import contextlib
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time

from measured import Measured, clusters, servers

RUTTER = os.path.abspath(sys.argv[1])
OBJECTS = int(sys.argv[2]) if len(sys.argv) > 2 else 100_000
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
PROBES = 50
os.environ["RUTTER_BACKUP_PASSPHRASE"] = "only a benchmark"


@contextlib.contextmanager
def member(home, port, *flags):
    """Runs m1 until it is killed with SIGKILL."""
    with clusters.member([RUTTER], home, port, "--load-generator", *flags):
        yield Measured(servers.cluster(f"{home}/admin.kubeconfig"), {})


def write(server):
    """Returns the revision of a new object."""
    made = server.send("POST", CONFIG_MAPS, {"metadata": {"generateName": "probe-"}})
    made = json.loads(made) if isinstance(made, str) else made
    return int(made["metadata"]["resourceVersion"])


def load(home, **parameters):
    """Uses a connection of its own, because it runs beside the probes."""
    server = Measured(servers.cluster(f"{home}/admin.kubeconfig"), {})
    server.send("POST", "/rutter/v1/load", {"size": 1024, "keep": True, **parameters})


class Follower:
    """`rutter backup --follow`, and the times at which it had stored each revision."""

    def __init__(self, home, backup):
        line = [RUTTER, "backup", "--dir", home, "--to", backup, "--follow", "--output", "json"]
        self.process = subprocess.Popen(line, stdout=subprocess.PIPE)
        self.stored = []
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.process.stdout:
            self.stored.append((json.loads(line)["revision"], time.monotonic()))

    def time_of(self, revision):
        def is_stored():
            assert self.process.poll() is None, "rutter backup failed"
            return self.stored and self.stored[-1][0] >= revision

        clusters.eventually(f"the backup has revision {revision}", is_stored, 600)
        return next(at for stored, at in self.stored if stored >= revision)


def lag(server, follower, is_busy):
    """Milliseconds from the acknowledgement of a write until the backup has synced it."""
    probes = []
    while is_busy(len(probes)):
        probes.append((write(server), time.monotonic()))
        time.sleep(0.03)
    lags = [max(0, follower.time_of(revision) - at) * 1000 for revision, at in probes]
    return statistics.median(lags), max(lags)


def recovery(home, port, *flags):
    """Seconds that `rutter recover` takes, and until the member has accepted a write."""
    began = time.monotonic()
    subprocess.run([RUTTER, "recover", "--yes", "-ojson", *flags], check=True, capture_output=True)
    recovered = time.monotonic()
    with member(home, port) as server:
        write(server)
        return recovered - began, time.monotonic() - began


def main(directory):
    home, backup, port = f"{directory}/m1", f"{directory}/backup", servers.free_ports(1)[0]
    with member(home, port, "--found") as server:
        follower = Follower(home, backup)
        try:
            follower.time_of(write(server))
            quiet = lag(server, follower, lambda count: count < PROBES)
            asked = {"clients": 16, "seconds": 600, "objects": OBJECTS}
            loading = threading.Thread(target=load, args=[home], kwargs=asked)
            began = time.monotonic()
            loading.start()
            busy = lag(server, follower, lambda count: count == 0 or loading.is_alive())
            rate = OBJECTS / (time.monotonic() - began)
            moment = write(server)
            follower.time_of(write(server))
        finally:
            follower.process.send_signal(signal.SIGTERM)
            follower.process.wait()

    def restore(name, *flags):
        target = f"{directory}/{name}"
        return recovery(target, port, "--from", backup, "--to", target, "--name", "m1", *flags)

    recoveries = {
        "a killed member": recovery(home, port, "--dir", home),
        "the backup": restore("end"),
        "the backup, with `--at`": restore("earlier", "--at", str(moment)),
    }

    print("## Backup and recovery\n")
    print("One member and the backup share a disk. The lag is the time from the acknowledgement of")
    print("a write until the backup has synced it.\n")
    print("| load | median lag, ms | longest lag, ms |\n| --- | --- | --- |")
    for name, (median, most) in {"one client": quiet, f"{rate:,.0f} writes a second": busy}.items():
        print(f"| {name} | {median:.0f} | {most:.0f} |")
    print(f"\nThe cluster has {OBJECTS:,} objects of 1 KiB. `rutter recover` waits 1.5 s for an")
    print("answer of the former members.\n")
    print("| recovery from | `rutter recover`, s | first write, s |")
    print("| --- | --- | --- |")
    for name, (command, total) in recoveries.items():
        print(f"| {name} | {command:.1f} | {total:.1f} |")


with tempfile.TemporaryDirectory(prefix="rutter-bench-") as scratch:
    main(scratch)
