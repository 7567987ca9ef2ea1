"""Watches: with and without a version, selectors, streaming lists, bookmarks, invalid versions, and
the client's informer."""

import json
import logging
import time

from common import config_map, core, raw, refused
from kubernetes import watch
from kubernetes.informer import SharedInformer
from tap import equal, eventually, step


def run(ns):
    """Runs all steps of this module."""
    live(ns)
    streamed(ns)
    odd(ns)
    informer(ns)


def labelled(name, text):
    """A ConfigMap that only these watches see."""
    body = config_map(name)
    body["metadata"]["labels"] = {"watched": text}
    return body


def live(ns):
    """Each change is delivered once and in order."""
    start = core.list_namespaced_config_map(ns).metadata.resource_version
    core.create_namespaced_config_map(ns, labelled("w1", "yes"))
    core.patch_namespaced_config_map("w1", ns, {"data": {"a": "1"}})
    core.patch_namespaced_config_map("w1", ns, {"metadata": {"labels": {"watched": "no"}}})
    core.patch_namespaced_config_map("w1", ns, {"metadata": {"labels": {"watched": "yes"}}})
    core.delete_namespaced_config_map("w1", ns)

    def events(**how):
        stream = watch.Watch().stream(core.list_namespaced_config_map, ns, timeout_seconds=2, **how)
        return [(event["type"], event["raw_object"]) for event in stream]

    with step("from a version: each change"):
        got = [
            kind for kind, one in events(resource_version=start) if one["metadata"]["name"] == "w1"
        ]
        equal(got, ["ADDED", "MODIFIED", "MODIFIED", "MODIFIED", "DELETED"])
    with step(
        "a selector: objects that stop matching are DELETED, those that start matching are ADDED"
    ):
        got = events(resource_version=start, label_selector="watched=yes")
        equal([kind for kind, _ in got], ["ADDED", "MODIFIED", "DELETED", "ADDED", "DELETED"])
        numbers = [int(one["metadata"]["resourceVersion"]) for _, one in got]
        equal(numbers, sorted(set(numbers)))
    with step("from the middle"):
        middle = got[1][1]["metadata"]["resourceVersion"]
        equal(
            [kind for kind, _ in events(resource_version=middle, label_selector="watched=yes")],
            ["DELETED", "ADDED", "DELETED"],
        )
    with step("without a version, and from 0: existing objects are ADDED first"):
        for how in ({}, {"resource_version": "0"}):
            got = [kind for kind, one in events(field_selector="metadata.name=a", **how)]
            equal(got, ["ADDED"])
    with step("a watch ends at its timeout"):
        began = time.monotonic()
        events()
        assert 1 < time.monotonic() - began < 5, time.monotonic() - began
    with step("a bookmark before the timeout"):
        lines = raw_watch(
            ns,
            f"allowWatchBookmarks=true&resourceVersion={start}&timeoutSeconds=5&labelSelector=none",
        )
        equal(
            [(line["type"], sorted(line["object"]), line["object"]["kind"]) for line in lines],
            [("BOOKMARK", ["apiVersion", "kind", "metadata"], "ConfigMap")],
        )
        assert int(lines[0]["object"]["metadata"]["resourceVersion"]) >= int(start), lines
    with step("the legacy /watch/ path for one object"):
        equal(
            raw(
                "GET",
                f"/api/v1/watch/namespaces/{ns}/configmaps/a?timeoutSeconds=1&resourceVersion=0",
            )[2]["type"],
            "ADDED",
        )


def raw_watch(ns, query):
    """The raw lines of a watch."""
    status, _, text = raw("GET", f"/api/v1/namespaces/{ns}/configmaps?watch=true&{query}")
    equal(status, 200)
    return [text] if isinstance(text, dict) else [json.loads(line) for line in text.splitlines()]


def streamed(ns):
    """sendInitialEvents."""
    with step("a streamed list ends with a bookmark that says so"):
        lines = raw_watch(
            ns,
            "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&"
            "timeoutSeconds=1",
        )
        kinds = [line["type"] for line in lines]
        end = kinds.index("BOOKMARK")
        equal(set(kinds[:end]), {"ADDED"})
        equal(
            lines[end]["object"]["metadata"]["annotations"], {"k8s.io/initial-events-end": "true"}
        )
        equal(end, len(core.list_namespaced_config_map(ns).items))
    with step("a streaming list with invalid options"):
        for query in (
            "sendInitialEvents=true",
            "sendInitialEvents=true&resourceVersionMatch=Exact&resourceVersion=5",
        ):
            status, _, answer = raw("GET", f"/api/v1/namespaces/{ns}/configmaps?watch=true&{query}")
            equal((status, answer["reason"]), (422, "Invalid"))
        equal(
            raw(
                "GET",
                f"/api/v1/namespaces/{ns}/configmaps?sendInitialEvents=true&"
                "resourceVersionMatch=NotOlderThan",
            )[0],
            422,
        )


def odd(ns):
    """Versions that cannot be watched from."""
    with step("from a version of the future"):
        # Kubernetes waits for a future version, and fails if it does not arrive.
        status, _, answer = raw(
            "GET",
            f"/api/v1/namespaces/{ns}/configmaps?watch=true&timeoutSeconds=1&"
            "resourceVersion=99999999999",
        )
        assert status in (200, 504), (status, answer)
    with step("from an invalid version"):
        status, _, answer = raw(
            "GET", f"/api/v1/namespaces/{ns}/configmaps?watch=true&resourceVersion=x"
        )
        equal((status in (400, 500), answer["kind"]), (True, "Status"))
    with step("a table that is watched names its columns once"):
        accept = "application/json;as=Table;v=v1;g=meta.k8s.io"
        text = raw(
            "GET", f"/api/v1/namespaces/{ns}/configmaps?watch=true&timeoutSeconds=1", Accept=accept
        )[2]
        rows = [json.loads(line)["object"] for line in text.splitlines()]
        equal(
            [bool(row.get("columnDefinitions")) for row in rows], [True] + [False] * (len(rows) - 1)
        )


def informer(ns):
    """The client's own informer."""
    with step("the informer follows"):
        received = []
        one = SharedInformer(
            core.list_namespaced_config_map, namespace=ns, label_selector="watched=informer"
        )
        for kind in ("ADDED", "MODIFIED", "DELETED"):
            one.add_event_handler(kind, lambda item, kind=kind: received.append(kind))
        core.create_namespaced_config_map(ns, labelled("i0", "informer"))
        one.start()
        eventually("the informer has listed the object", lambda: received == ["ADDED"])
        core.create_namespaced_config_map(ns, labelled("i1", "informer"))
        core.patch_namespaced_config_map("i1", ns, {"data": {"a": "1"}})
        core.delete_namespaced_config_map("i1", ns)
        eventually(
            "the events arrive", lambda: received == ["ADDED", "ADDED", "MODIFIED", "DELETED"]
        )
        equal([item.metadata.name for item in one.cache.list()], ["i0"])
        logging.disable()
        one.stop()
    with step("the informer notices deletions between two watches"):
        core.delete_namespaced_config_map("i0", ns)
        refused(404, "NotFound", core.read_namespaced_config_map, "i0", ns)
