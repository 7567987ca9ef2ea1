"""faulty_operator.py BUG: an operator that gives each ConfigMap with the label `order` one Secret.
BUG is the kind of fault that it does not survive, or `none`."""

import base64
import contextlib
import json
import os
import ssl
import sys
import threading
import time
import urllib.request
from pathlib import Path

BUG = sys.argv[1]
CONFIG = json.loads(Path(os.environ["KUBECONFIG"]).read_text())
SERVER = CONFIG["clusters"][0]["cluster"]["server"]
AUTHORITY = base64.b64decode(CONFIG["clusters"][0]["cluster"]["certificate-authority-data"])
TLS = ssl.create_default_context(cadata=AUTHORITY.decode())
LOGIN = {"Authorization": f"Bearer {CONFIG['users'][0]['user']['token']}"}
PAUSE_SECONDS = 1.5
caches = {}
handled = set()


def send(method, path, body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    url = f"{SERVER}/api/v1/namespaces/default/{path}"
    data = body and json.dumps(body).encode()
    return urllib.request.urlopen(
        urllib.request.Request(url, data, LOGIN | {"Content-Type": kind}, method=method),
        context=TLS,
    )


def follow(resource):
    path = f"{resource}?labelSelector=order&resourceVersion="
    listed = json.load(send("GET", f"{path}0"))
    while True:
        if listed:
            caches[resource] = {item["metadata"]["name"]: item for item in listed["items"]}
            version = listed["metadata"]["resourceVersion"]
            listed = None
        for event in map(json.loads, send("GET", f"{path}{version}&watch=1")):
            if event["type"] == "ERROR":
                listed = json.load(send("GET", path))
                break
            name = event["object"]["metadata"]["name"]
            version = event["object"]["metadata"]["resourceVersion"]
            caches[resource][name] = event["object"]
            if event["type"] == "DELETED":
                del caches[resource][name]
                if BUG == "expired" and resource == "configmaps":
                    send("DELETE", f"secrets/{name}")


def set_phase(name, phase):
    send("PATCH", f"configmaps/{name}", {"data": {"phase": phase, "note": f"at {time.ctime()}"}})


def create_secret(name):
    naming = "generateName" if BUG in ("lost", "stale", "lag") else "name"
    body = {"metadata": {naming: name, "labels": {"order": name}}}
    if BUG in ("refused", "stale"):
        handled.add(name)
    try:
        send("POST", "secrets", body)
    except OSError:
        if BUG == "lost":
            send("POST", "secrets", body)


def reconcile():
    orders = dict(caches["configmaps"])
    secrets = {
        name: it["metadata"]["labels"]["order"] for name, it in dict(caches["secrets"]).items()
    }
    for name, order in orders.items():
        is_ready = "data" in order
        if not is_ready and BUG == "late":
            threading.Thread(target=set_phase, args=(name, "Pending")).start()
            time.sleep(PAUSE_SECONDS)
        if not is_ready:
            set_phase(name, "Ready")
        if name not in {*secrets.values(), *handled} and not (BUG == "crash" and is_ready):
            create_secret(name)
    for name, order in secrets.items():
        if order not in orders and BUG != "expired":
            send("DELETE", f"secrets/{name}")


for watched in ("configmaps", "secrets"):
    threading.Thread(target=follow, args=(watched,), daemon=True).start()
while True:
    time.sleep(PAUSE_SECONDS)
    if len(caches) == 2:
        with contextlib.suppress(OSError):
            reconcile()
