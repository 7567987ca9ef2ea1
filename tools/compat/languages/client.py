"""The steps of the Python client; see run.py."""

import os
import sys
import threading
from pathlib import Path

from kubernetes import client, config, watch
from kubernetes.stream import portforward, stream

sys.path.append(str(Path(__file__).resolve().parents[1]))
from tap import done, equal, step  # noqa: E402

PAYLOAD = os.urandom(2 << 20).hex()


def connect(kubeconfig=None):
    return client.CoreV1Api(config.new_client_from_config(kubeconfig))


for file in sorted(Path(sys.argv[1]).iterdir()):
    with step(f"Python loads the credential of {file.name}"):
        equal(connect(str(file)).read_namespace("default").metadata.name, "default")

core = connect()
with step("Python writes and watches an object of a million bytes"):
    data = {"a": PAYLOAD[:1_000_000]}
    core.create_namespaced_config_map("default", {"metadata": {"name": "python"}, "data": data})
    selector = {"field_selector": "metadata.name=python"}
    events = watch.Watch().stream(core.list_namespaced_config_map, "default", **selector)
    assert next(events)["object"].data == data

with step("Python reads a log of 5 MB"):
    log = core.read_namespaced_pod_log("large", "default", _preload_content=False)
    equal(len(log.data), 5_000_000)

with step("Python sends 4 MiB through an exec in one message"):
    command = ["sh", "-c", f"head -c {len(PAYLOAD)} >/python; cat /python"]
    options = {"command": command, "stdin": True, "stdout": True, "_preload_content": False}
    session = stream(core.connect_get_namespaced_pod_exec, "large", "default", **options)
    session.write_stdin(PAYLOAD)
    session.run_forever(timeout=120)
    assert session.read_stdout() == PAYLOAD
    equal(session.returncode, 0)

with step("Python sends 4 MiB through a forwarded port"):
    call = core.connect_get_namespaced_pod_portforward
    connection = portforward(call, "large", "default", ports="7").socket(7)
    connection.settimeout(120)
    threading.Thread(target=connection.sendall, args=[PAYLOAD.encode()], daemon=True).start()
    assert connection.makefile().read(len(PAYLOAD)) == PAYLOAD
done()
