#!/usr/bin/env python3
"""Admission webhooks written with kopf, which serves them on this machine and writes their
configurations itself. The operator runs in a thread; the suite is its user."""

import asyncio
import logging
import subprocess
import tempfile
import threading

import common
import kopf
from common import client, core, namespace_gone, raw, refused
from tap import done, equal, eventually, step

NAMESPACE = "compat-kopf-webhooks"
CONFIGURATION = "webhooks.kopf.rutter.dev"
LABELS = {"kopf-webhooks": "yes"}
MAPS = f"/api/v1/namespaces/{NAMESPACE}/configmaps"
admission = client.AdmissionregistrationV1Api()
directory = tempfile.TemporaryDirectory()
seen = []


@kopf.on.startup()
def startup(settings, **_):
    """The certificate is its own authority, like the one that kopf can generate."""
    certificate, key = f"{directory.name}/tls.crt", f"{directory.name}/tls.key"
    line = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
    line += f" -subj /CN=kopf -addext subjectAltName=IP:127.0.0.1 -out {certificate} -keyout {key}"
    subprocess.run(line.split(), check=True, capture_output=True)
    settings.admission.managed = CONFIGURATION
    settings.admission.server = kopf.WebhookServer(
        addr="127.0.0.1", certfile=certificate, pkeyfile=key, cafile=certificate
    )


@kopf.on.mutate("configmaps", labels=LABELS, operations=["CREATE", "UPDATE"])
def sign(patch, userinfo, **_):
    """Records the user in the object."""
    patch.metadata.annotations["signed-by"] = userinfo["username"]


@kopf.on.validate("configmaps", labels=LABELS, operations=["CREATE", "UPDATE"])
def check(body, old, dryrun, warnings, **_):
    """Refuses red, and warns of pink."""
    colour = body["data"]["colour"]
    seen.append((old and old["data"]["colour"], colour, dryrun))
    if colour == "pink":
        warnings.append("pink is almost red")
    if colour == "red":
        raise kopf.AdmissionError("red is not allowed", code=422)


@kopf.on.validate("configmaps", labels=LABELS, operations=["DELETE"])
def protect(body, operation, **_):
    """Keeps blue objects."""
    if operation == "DELETE" and body["data"]["colour"] == "blue":
        raise kopf.AdmissionError("blue stays", code=403)


def coloured(name, colour):
    """A ConfigMap that the webhooks select."""
    body = common.config_map(name, colour=colour)
    body["metadata"]["labels"] = LABELS
    return body


def registered():
    """The numbers of mutating and validating webhooks that kopf has registered."""
    lists = (
        admission.list_mutating_webhook_configuration(),
        admission.list_validating_webhook_configuration(),
    )
    return [
        sum(len(one.webhooks or []) for one in found.items if one.metadata.name == CONFIGURATION)
        for found in lists
    ]


def create(body, **options):
    """Creates a ConfigMap in the suite's namespace."""
    return core.create_namespaced_config_map(NAMESPACE, body, **options)


def requests():
    """Requests that the webhooks change, refuse or do not see."""
    with step("a create is changed, and validated afterwards"):
        equal(list(create(coloured("a", "blue")).metadata.annotations), ["signed-by"])
        equal(seen, [(None, "blue", False)])
    with step("an update is refused with the webhook's code and message"):
        change = {"data": {"colour": "red"}}
        status = refused(422, None, core.patch_namespaced_config_map, "a", NAMESPACE, change)
        denied = f'admission webhook "check.{CONFIGURATION}" denied the request: red is not allowed'
        equal((status["message"], seen[-1]), (denied, ("blue", "red", False)))
    with step("a dry run reaches the webhook, and its warning reaches the client"):
        body = coloured("b", "pink")
        code, headers, _ = raw("POST", f"{MAPS}?dryRun=All", body, Content_Type="application/json")
        equal((code, headers["Warning"]), (201, '299 - "pink is almost red"'))
        equal(seen[-1], (None, "pink", True))
    with step("a deletion is refused until the object changes"):
        refused(403, None, core.delete_namespaced_config_map, "a", NAMESPACE)
        core.patch_namespaced_config_map("a", NAMESPACE, {"data": {"colour": "green"}})
        core.delete_namespaced_config_map("a", NAMESPACE)
    with step("an object without the label passes no webhook"):
        equal(create(common.config_map("c", colour="red")).metadata.annotations, None)


logging.getLogger().setLevel(logging.CRITICAL)
namespace_gone(NAMESPACE)
core.create_namespace({"metadata": {"name": NAMESPACE}})
stop = threading.Event()
operator = kopf.operator(namespaces=[NAMESPACE], standalone=True, stop_flag=stop)
thread = threading.Thread(target=asyncio.run, args=(operator,), daemon=True)
thread.start()
with step("kopf registers its webhooks"):
    eventually("they are registered", lambda: registered() == [1, 2])
requests()
with step("the operator ends, and the configurations are deleted"):
    stop.set()
    thread.join(20)
    admission.delete_mutating_webhook_configuration(CONFIGURATION)
    admission.delete_validating_webhook_configuration(CONFIGURATION)
    create(coloured("d", "red"))
core.delete_namespace(NAMESPACE)
directory.cleanup()
done()
