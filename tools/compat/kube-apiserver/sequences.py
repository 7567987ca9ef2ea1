"""Random sequences of requests for a few objects, with each option and with odd values."""

import http.client
import json
from urllib.parse import urlencode

from definitions import OPEN, definition, version
from servers import eventually
from steps import DEFINITIONS, created, facts, must, send, summary

STEPS = 40
VERSIONS = ["CURRENT", "FIRST", "0", "", "x", "-1"]
NUMBERS = ["0", "1", "2", "-1", "", "x", "1.5"]
FLAGS = ["true", "false", "0", "", "no"]
WRITE = {
    "dryRun": ["All", "all", ""],
    "fieldManager": ["second", "x" * 129, "\t"],
    "fieldValidation": ["Strict", "Warn", "Ignore", "strict", ""],
    "timeout": ["30s", "x", "30", ""],
    "pretty": FLAGS,
    "force": FLAGS,
}
LIST = {
    "labelSelector": ["k", "!k", "k=", "k!=1", "k in (1,)", "k notin ()", "k>1", "k<x", "=", "k,"],
    "fieldSelector": [
        *(f"metadata.name{rest}" for rest in ("=a", "!=a", "==b,", "", "=", "=a=b", r"=\,")),
        "x=y",
    ],
    "limit": NUMBERS,
    "continue": ["", "x"],
    "resourceVersion": VERSIONS,
    "resourceVersionMatch": ["Exact", "NotOlderThan", "x", ""],
    "sendInitialEvents": FLAGS,
    "allowWatchBookmarks": FLAGS,
    "timeoutSeconds": ["30", "x", "-1", ""],
}
# Each selector matches the last object, which is named "z" and has the label k=1.
WATCH = {
    "labelSelector": ["k", "k=1", "k!=2", "k in (1,)"],
    "fieldSelector": ["metadata.name!=a", "metadata.name=z"],
    "resourceVersion": ["", "0", "x"],
    "resourceVersionMatch": ["Exact", "NotOlderThan"],
    "sendInitialEvents": ["true"],
    "allowWatchBookmarks": FLAGS,
    "limit": NUMBERS,
    "watch": ["1", "yes"],
}
DELETE = {
    "dryRun": WRITE["dryRun"],
    "gracePeriodSeconds": NUMBERS,
    "propagationPolicy": ["Background", "background", ""],
    "orphanDependents": ["false", "0"],
    "uid": ["UID", "x"],
    "resourceVersion": VERSIONS,
}
DELETE_BODY = {
    "dryRun": [["All"], [], ["x"]],
    "gracePeriodSeconds": [0, 5, -1, "1"],
    "propagationPolicy": DELETE["propagationPolicy"],
    "orphanDependents": [False],
    "preconditions": [{}, {"uid": "x"}, {"uid": ""}, {"resourceVersion": "1"}],
}
METADATA = {
    "labels": [{"k": "1"}, {"k": "2"}, {"k": ""}, {"k": None}, {}, None],
    "finalizers": [["a.b/c"], [], None],
    "resourceVersion": VERSIONS,
    "uid": ["UID", "x", ""],
    "name": ["other", ""],
    "namespace": ["other", ""],
    "generateName": [""],
    "generation": [0, 7],
    "deletionTimestamp": ["2030-01-01T00:00:00Z", None],
    "creationTimestamp": ["2030-01-01T00:00:00Z", None],
    "unknown": [1],
}
PATCHES = ["merge-patch+json", "json-patch+json", "strategic-merge-patch+json", "apply-patch+yaml"]
# The method, whether the path names an object, and the options.
VERBS = [
    *[("POST", False, WRITE), ("PUT", True, WRITE), ("PATCH", True, WRITE)] * 3,
    *[("GET", False, LIST), ("DELETE", True, DELETE)] * 2,
    ("GET", True, {"resourceVersion": VERSIONS, "pretty": FLAGS}),
    ("DELETE", False, LIST | {"dryRun": WRITE["dryRun"], "resourceVersion": ["", "x"]}),
]


def some(random, table):
    """A value for up to two names of the table."""
    names = random.sample(sorted(table), random.choice([0, 1, 1, 2]))
    return {name: random.choice(table[name]) for name in names}


def resolved(values, seen):
    """Replaces the placeholders with what this server has said."""
    return {name: seen.get(str(value), value) for name, value in values.items()}


def step(server, random, collection, template, seen):
    """Sends one request."""
    method, is_named, options = random.choice(VERBS)
    name, query, media = random.choice("aab"), some(random, options), random.choice(PATCHES)
    suffix, known, body, odd = f"/{name}" * is_named, seen[name], None, ""
    if options is WRITE:
        odd = some(random, METADATA)
        if method == "PUT" and random.random() < 0.6:
            odd.setdefault("resourceVersion", "CURRENT")
        data = {random.choice("xy"): random.choice(["YQ==", "Yg=="])}
        body = template | {"metadata": {"name": name} | resolved(odd, known), "data": data}
        if is_named and template["kind"] == "Thing" and random.random() < 0.3:
            # Kubernetes would take the ignored fields from their managers.
            odd = {field: odd[field] for field in odd.keys() & {"resourceVersion", "namespace"}}
            body = send(server, "GET", collection + suffix)["body"]
            if method == "PATCH" or body["kind"] == "Status":
                body = template | {"metadata": {"name": name}}
            body["metadata"] |= resolved(odd, known)
            suffix, body["status"] = f"{suffix}/status", data
        if method == "PATCH":
            odd = f"{media} {odd}"
            if media.startswith("json"):
                fields = body["metadata"].items()
                body = [{"op": "add", "path": f"/metadata/{k}", "value": v} for k, v in fields]
    elif options is DELETE and random.random() < 0.5:
        body = odd = some(random, DELETE_BODY)
        # Beside a body, Kubernetes would ignore it and delete the object.
        query.pop("dryRun", None)

    text = urlencode({"fieldManager": "first"} | resolved(query, known))
    answer = send(server, method, f"{collection}{suffix}?{text}", body, media)
    if (stored := send(server, "GET", f"{collection}/{name}"))["code"] == 200:
        metadata = stored["body"]["metadata"]
        known.update(CURRENT=metadata["resourceVersion"], UID=metadata["uid"])
    return f"{method} {template['kind']}{suffix} {query} {odd}", summary(answer)


def watch(server, collection, query):
    """The facts of the events up to that of the last object."""
    host, port = server.connection.host, server.connection.port
    connection = http.client.HTTPSConnection(host, port, context=server.context, timeout=60)
    connection.request("GET", f"{collection}?{urlencode(query)}", headers=server.headers)
    response, events = connection.getresponse(), []
    for event in map(json.loads, response if response.status == 200 else []):
        events += [event] * (event["type"] != "BOOKMARK")
        if event["object"]["metadata"].get("name") == "z":
            break
    connection.close()
    return facts({"events": events}) | {"code": response.status}


def requests(server, random):
    """One sequence for Secrets or for a custom kind. No controller changes these."""
    things = definition("sequences", [version("v1", OPEN, subresources={"status": {}})])
    if send(server, "POST", DEFINITIONS, things)["code"] == 201:
        path = "/apis/sequences.example.com/v1/things"
        eventually(path, lambda: send(server, "GET", path)["code"] == 200, 60)
    root, group, kind = random.choice(
        [("api", "v1", "Secret"), ("apis", "sequences.example.com/v1", "Thing")]
    )
    namespace = f"sequence-{random.getrandbits(32)}"
    collection = f"/{root}/{group}/namespaces/{namespace}/{kind.lower()}s"
    with created(server, "/api/v1/namespaces", namespace):
        first = send(server, "GET", collection)["body"]["metadata"]["resourceVersion"]
        seen = {name: {"FIRST": first, "CURRENT": first} for name in "ab"}
        template = {"apiVersion": group, "kind": kind}
        for _ in range(STEPS):
            yield step(server, random, collection, template, seen)
        must(
            server, "POST", collection, template | {"metadata": {"name": "z", "labels": {"k": "1"}}}
        )
        for odd in [some(random, WATCH) for _ in range(3)]:
            query = {"watch": "true", "resourceVersion": first} | odd
            yield f"WATCH {kind} {odd}", watch(server, collection, query)


def special_creates(server, _):
    """The node ports of two protocols on one port, and an apply that names a version."""
    path = "/api/v1/namespaces/default/services"
    for named in ({}, {"nodePort": 30_053}):
        ports = [{"name": "t", "port": 53}, {"name": "u", "port": 53, "protocol": "UDP", **named}]
        spec = {"type": "NodePort", "ports": [*ports, {"name": "other", "port": 54}]}
        stored = must(server, "POST", path, {"metadata": {"name": "both"}, "spec": spec})
        yield "node ports", {"count": len({one["nodePort"] for one in stored["spec"]["ports"]})}
        must(server, "DELETE", f"{path}/both")

    metadata = {"name": "applied", "resourceVersion": "1"}
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
    path = "/api/v1/namespaces/default/configmaps/applied?fieldManager=a"
    yield "apply", {"code": send(server, "PATCH", path, body, "apply-patch+yaml")["code"]}


def error_texts(server, _):
    """The exact JSON of errors, with the order of its keys. Among them are applies that conflict
    with an update, and with an autoscaler's write of the scale."""
    path = "/apis/apps/v1/namespaces/default/deployments/conflicts"
    pod = {"containers": [{"name": "a", "image": "a"}], "schedulerName": "none"}
    template = {"metadata": {"labels": {"a": "a"}}, "spec": pod}
    spec = {"replicas": 0, "selector": {"matchLabels": {"a": "a"}}, "template": template}
    body = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "conflicts"}}
    body["spec"] = spec | {"minReadySeconds": 1}
    apply = "PATCH", f"{path}?fieldManager=chart", body, "apply-patch+yaml"

    yield "a missing object", {"text": str(send(server, "GET", path)["body"])}
    for subresource, field in ("/scale", "replicas"), ("", "minReadySeconds"):
        # This ends the earlier conflict, because Go lists several in random order.
        send(server, "PATCH", f"{path}?fieldManager=chart&force=true", body, "apply-patch+yaml")
        send(server, "PATCH", f"{path}{subresource}?fieldManager={field}", {"spec": {field: 2}})
        yield f"a conflict after {field}", {"text": str(send(server, *apply)["body"])}
    invalid = send(server, "PATCH", path, {"spec": {"replicas": -1}})
    yield "an invalid object", {"text": str(invalid["body"])}
    send(server, "DELETE", path)
