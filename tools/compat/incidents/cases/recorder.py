"""The recorder runs in the cluster, from the manifest of the guide."""

import os
import re
import subprocess
import tempfile
from pathlib import Path

import shop_images
from catalog import incident
from judge import ask
from manifests import manifest

MANIFEST = Path(__file__).resolve().parents[4] / "docs/examples/recorder.yaml"
KUBECTL = "kubectl -n rutter-recorder"


def load_image(cluster):
    """Gives the node the image of `make dist`, with the program under test and no other."""
    program = os.environ["RUTTER"]
    libraries = re.findall(r"(/\S+) \(", subprocess.check_output(["ldd", program], text=True))
    files = {library[1:]: Path(library).read_bytes() for library in libraries}
    layer = shop_images.images.archive(files | {"usr/bin/rutter": Path(program).read_bytes()})
    name = re.search(r"image: (\S+)", MANIFEST.read_text())[1]
    settings = {"Entrypoint": ["/usr/bin/rutter"], "Env": ["PATH=/usr/bin"]}
    with tempfile.NamedTemporaryFile() as archive:
        archive.write(shop_images.images.image(name, layer, settings))
        archive.flush()
        cluster.load_image(archive.name)


def start_recorder(shop):
    def is_recording():
        return "Read it with" in shop.run(f"{KUBECTL} logs recorder-0", check=False).stdout

    load_image(shop.cluster)
    data = shop.cluster.home / "recorder-data"
    data.mkdir()
    data.chmod(0o777)
    volume = {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"]}
    volume["hostPath"] = {"path": str(data)}
    shop.create(manifest("v1", "PersistentVolume", "recorder", spec=volume))
    shop.run(f"kubectl apply --validate=false --warnings-as-errors -f {MANIFEST}")
    shop.callback(shop.run, f"{KUBECTL} delete statefulset recorder --wait=false")
    shop.wait_until("the recorder runs", is_recording)
    return is_recording


@incident(minutes=2, needs_kubernetes=True)
def recorder_in_a_pod(shop):
    """A Service gets a wrong selector, and the recorder's pod is replaced afterwards.
    Right: an export from that pod confirms the edit, and its repair names the context `prod`. The
    recorder's account can write nothing, and cannot read Secrets."""
    shop.app("web")
    is_recording = start_recorder(shop)
    shop.wait_until_healthy()
    account = "system:serviceaccount:rutter-recorder:recorder"
    rights = shop.run(f"kubectl auth can-i --list --as {account}").stdout
    for line in rights.splitlines()[1:]:
        only_reads = re.search(r"\[(get ?|list ?|watch ?)+\]$", line)
        assert (only_reads or line.startswith("selfsubject")) and "secrets" not in line, line

    shop.patch("service/web", {"spec": {"selector": {"app": "wbe"}}})
    shop.wait_until("the Service fails", lambda: not ask(shop, "service/web")["healthy"])
    shop.run(f"{KUBECTL} delete pod recorder-0")
    shop.wait_until("the recorder runs again", is_recording)
    shop.run(
        f"{KUBECTL} exec recorder-0 -- rutter record export --dir /data/recording --to - >file"
    )

    text = shop.run(f"rutter why -n {shop.namespace} service/web --dir file", check=False).stdout
    assert "The cause is that somebody changed spec.selector" in text, text
    script = shop.run(re.search("rutter undo .*", text)[0]).stdout
    assert "kubectl --context prod -n" in script, script
    shop.scores.append("first (Confirmed)")
