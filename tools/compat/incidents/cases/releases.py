"""A change of the workload or of its configuration breaks it."""

import base64

from catalog import incident
from judge import judge
from manifests import (
    QUERIES_ONCE,
    config_map,
    container_patch,
    files_of,
    from_secret,
    probe,
    secret,
)
from shop import responds


@incident()
def image_tag(shop):
    """A release names an image that does not exist.
    Right: the release is confirmed.
    Source: robusta-dev/holmesgpt, fixture 10_image_pull_backoff."""
    shop.app("web")
    shop.wait_until_healthy()

    with shop.guilty("deployment/web"):
        shop.kubectl("set image deployment/web main=localhost:1/shop/web:2.0", "dana")
    judge(shop, "deployment/web", verdict="Confirmed")


@incident()
def typo_in_a_file(shop):
    """A mounted configuration file gets a typing error, and a restart reads it.
    Right: the edit is the cause, and the restart is not.
    Source: komodorio/failure-scenarios, config-misconfigured."""
    shop.create(config_map("server", {"server.conf": "workers=4\ncache=on\n"}))
    program = """
        grep -qx workers=4 /conf/server.conf || { echo cannot parse the configuration; exit 1; }
    """
    shop.app("web", program, mounts={"/conf": files_of("server")})
    shop.wait_until_healthy()

    with shop.guilty("configmap/server"):
        shop.patch("configmap/server", {"data": {"server.conf": "wrokers=4\ncache=on\n"}}, "dana")
    shop.kubectl("rollout restart deployment/web", "ana")
    judge(shop, "deployment/web")


@incident()
def feature_flag(shop):
    """A flag in a mounted file turns on broken code. Every checkout fails, while all probes pass.
    Right: the flag's change comes first, at least among the recent changes of a ready pod.
    Source: SREGym, feature_flag_latent_bug_hotel_reservation and payment_service_failure."""
    checkout = r"""
        if grep -q on /flags/new-checkout; then
          echo "ERROR checkout: nil pointer in basket" >&2
          printf "Status: 500 Failed\r\n\r\n"
        else
          printf "Content-Type: text/plain\r\n\r\npaid\n"
        fi
    """
    shop.create(config_map("flags", {"new-checkout": "off"}))
    shop.app("web", mounts=shop.handlers(checkout=checkout) | {"/flags": files_of("flags")})
    shop.works = lambda: responds(shop.url("web", "/cgi-bin/checkout"))
    shop.wait_until_healthy()

    with shop.guilty("configmap/flags"):
        shop.patch("configmap/flags", {"data": {"new-checkout": "on"}}, "dana")
    judge(shop, "deployment/web", also_right="recent")


@incident()
def deleted_config_map(shop):
    """A cleanup deletes a ConfigMap that is still mounted. The next pod cannot start.
    Right: the deletion is the cause.
    Source: SREGym, missing_configmap."""
    shop.create(config_map("templates", {"mail": "Thank you"}))
    shop.app("web", mounts={"/templates": files_of("templates")})
    shop.wait_until_healthy()

    with shop.guilty("configmap/templates"):
        shop.kubectl("delete configmap templates", "dana")
    shop.replace_pod()
    judge(shop, "deployment/web")


@incident(minutes=2)
def impatient_liveness_probe(shop):
    """A new liveness probe kills a server before its slow start has ended.
    Right: the release with the probe is the cause.
    Source: SREGym, liveness_probe_too_aggressive."""
    shop.app("web", "echo loading the catalogue; sleep 20")
    shop.fails = lambda: shop.restarts() >= 2
    shop.wait_until_healthy()

    with shop.guilty("deployment/web"):
        patch = container_patch(livenessProbe=probe(failureThreshold=3))
        shop.patch("deployment/web", patch, "dana")
    judge(shop, "deployment/web")


@incident(minutes=2)
def liveness_probe_at_wrong_port(shop):
    """A new liveness probe asks a closed port. The program answers the node's signal with code 1.
    Right: the release with the probe is the cause, and not the harmless one before it.
    Source: Cloud-OpsBench, liveness_probe_incorrect_port."""
    shop.app("web", "trap 'exit 1' TERM; httpd -f -p 8080 -h /tmp & wait")
    shop.fails = lambda: shop.restarts() >= 2
    shop.wait_until_healthy()
    shop.kubectl("set env deployment/web BANNER=sale", "ben")
    shop.wait_until_healthy()

    with shop.guilty("deployment/web"):
        asks = probe(httpGet={"port": 9090}, failureThreshold=3)
        shop.patch("deployment/web", container_patch(livenessProbe=asks), "dana")
    judge(shop, "deployment/web")


@incident()
def request_too_large(shop):
    """A release requests 500 cores instead of 500m. Then a harmless release follows it.
    Right: the first release is the cause.
    Source: SREGym, resource_request."""
    shop.app("web", resources={"requests": {"cpu": "10m"}})
    shop.wait_until_healthy()

    with shop.guilty("deployment/web"):
        shop.kubectl("set resources deployment/web --requests=cpu=500", "dana")
    shop.kubectl("set env deployment/web BANNER=sale", "cho")
    judge(shop, "deployment/web")


@incident()
def wrong_database_port(shop):
    """A Secret gets a wrong port for an outside database, which itself keeps running.
    Right: the edit of the Secret is the cause, and the database is not.
    Source: SREGym, incorrect_port_assignment."""
    database = shop.outside_server()
    shop.create(secret("connection", {"DATABASE": database.address}))
    shop.app("web", QUERIES_ONCE, env=from_secret("connection", "DATABASE"))
    shop.wait_until_healthy()

    with shop.guilty("secret/connection"):
        patch = {"stringData": {"DATABASE": f"{shop.host_address()}:5433"}}
        shop.patch("secret/connection", patch, "dana")
    encoded = base64.b64encode(database.address.encode()).decode()
    shop.editor = f"sed -i 's|DATABASE: .*|DATABASE: {encoded}|'"
    shop.kubectl("rollout restart deployment/web", "ana")
    judge(shop, "deployment/web")
