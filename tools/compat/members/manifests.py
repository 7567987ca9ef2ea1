"""`--manifests-dir` on three members, each with a directory of its own."""

import itertools
import json
import os
import tempfile
from pathlib import Path

from common import NAMES, RUTTER, Members, tap, wait

WIDGET = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: %s, namespace: shop}}\n"
DEFINITION = """apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
"""
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\n"
PASSWORD = "8675309"
ROUNDS = itertools.count()


def config_map(name, value):
    return f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{a: '{value}'}}\n"


def path(member, file):
    return HOME / f"{member}-manifests" / file


def write(member, file, text):
    path(member, file).parent.mkdir(parents=True, exist_ok=True)
    path(member, file).write_text(text)


def read(name, field="data.a"):
    return CLUSTER.kubectl("get", "cm", name, "--ignore-not-found", f"-o=jsonpath={{.{field}}}")


def settle():
    """Waits until each member has looked at all its files. It does so in the order of the names."""
    number = str(next(ROUNDS))
    for member in NAMES:
        write(member, f"zz-{member}.yaml", config_map(member, number))
    wait("the last files are applied", lambda: all(read(member) == number for member in NAMES))


def failures():
    return CLUSTER.problems("manifest-failed")


def differences():
    return [notice for notice in CLUSTER.ask("status")["notices"] if "not in effect" in notice]


def check_applying():
    with tap.step("files are applied at the start, also if they need a later file"):
        wait("both widgets", lambda: CLUSTER.kubectl("-nshop", "get", "widgets", "own", "early"))
        settle()
        tap.equal(read("web"), "1")
        wait("no failure is left", lambda: not failures())

    with tap.step("a file is one change, with its name"):
        revision = read("web", "metadata.resourceVersion")
        span = CLUSTER.ask("trace", revision)["spans"][0]
        tap.equal(span["who"], "manifest apps/web.yaml")
        assert "configmap/web, create configmap/second" in span["summary"], span
        assert "manifest apps/web.yaml" in CLUSTER.run(RUTTER, "log", "cm/web").stdout

    with tap.step("members with different files do not fight, also after kill -9"):
        write("m3", "apps/web.yaml", config_map("web", 2))
        wait("the edit", lambda: read("web") == "2")
        revision = read("web", "metadata.resourceVersion")
        for member in NAMES:
            CLUSTER.kill(member)
            CLUSTER.start(member)
        settle()
        tap.equal(read("web", "metadata.resourceVersion"), revision)
        wait("two members are named", lambda: len(differences()) == 2)

    with tap.step("an edit while a member is down is applied at its start"):
        CLUSTER.kill("m2")
        write("m2", "apps/web.yaml", config_map("web", 3))
        CLUSTER.start("m2")
        wait("the edit", lambda: read("web") == "3")

    with tap.step("undo takes back the objects of a file, and not its record"):
        revision = read("web", "metadata.resourceVersion")
        write("m1", "apps/web.yaml", config_map("web", 3))
        settle()
        CLUSTER.run(RUTTER, "undo", revision, "--yes", check=True)
        settle()
        tap.equal(read("web"), "2")

    with tap.step("an edit that succeeds late does not overwrite a later one"):
        late = "---\n{apiVersion: v1, kind: Secret, metadata: {name: s, namespace: late}}\n"
        write("m2", "ORDER.YAML", config_map("order", "earlier") + late)
        wait("it fails", failures)
        write("m1", "ORDER.YAML", config_map("order", "later"))
        wait("the later edit", lambda: read("order") == "later")
        CLUSTER.kubectl("create", "namespace", "late")
        settle()
        wait("no failure is left", lambda: not failures())
        tap.equal(read("order"), "later")
        path("m2", "ORDER.YAML").unlink()

    with tap.step("an edit that has failed does not overwrite a later one after a restart"):
        later = late.replace("late}", "later}")
        write("m2", "restart.yaml", config_map("restart", "monday") + later)
        wait("it fails", failures)
        CLUSTER.kill("m2")
        write("m1", "restart.yaml", config_map("restart", "tuesday"))
        wait("the later edit", lambda: read("restart") == "tuesday")
        CLUSTER.kubectl("create", "namespace", "later")
        path("m2", "restart.yaml").touch()
        CLUSTER.start("m2")
        settle()
        tap.equal(read("restart"), "tuesday")

    with tap.step("nor does an edit that was made while its member was down"):
        CLUSTER.kill("m2")
        write("m2", "restart.yaml", config_map("restart", "wednesday"))
        write("m1", "restart.yaml", config_map("restart", "thursday"))
        wait("the later edit", lambda: read("restart") == "thursday")
        path("m2", "restart.yaml").touch()
        CLUSTER.start("m2")
        settle()
        tap.equal(read("restart"), "thursday")
        path("m2", "restart.yaml").unlink()

    with tap.step("a late edit does not overwrite a change with kubectl, but a new edit does"):
        write("m2", "patched.yaml", config_map("patched", "first"))
        wait("the file", lambda: read("patched") == "first")
        CLUSTER.kill("m2")
        write("m2", "patched.yaml", config_map("patched", "monday"))
        CLUSTER.start("m2")
        wait("the edit", lambda: read("patched") == "monday")
        last = late.replace("late}", "last}")
        write("m2", "patched.yaml", config_map("patched", "failed") + last)
        wait("it fails", failures)
        CLUSTER.kubectl("patch", "cm", "patched", "-p", '{"data": {"a": "tuesday"}}')
        CLUSTER.kubectl("create", "namespace", "last")
        settle()
        wait("it is reported", lambda: "change the file again" in str(failures()))
        tap.equal(read("patched"), "tuesday")
        write("m2", "patched.yaml", config_map("patched", "wednesday"))
        wait("the new edit", lambda: read("patched") == "wednesday")

    with tap.step("a late edit does not bring back what was deleted meanwhile"):
        wait("no file fails", lambda: not failures())
        latest = late.replace("late}", "latest}")
        write("m2", "patched.yaml", config_map("patched", "failed") + latest)
        wait("it fails", failures)
        CLUSTER.kubectl("delete", "cm", "patched")
        CLUSTER.kubectl("create", "namespace", "latest")
        wait("it is reported", lambda: "deleted after this edit" in str(failures()))
        settle()
        tap.equal(read("patched"), "")
        write("m2", "patched.yaml", config_map("patched", "friday"))
        wait("the new edit", lambda: read("patched") == "friday")

    with tap.step("a deleted object stays deleted, until its file is put back"):
        CLUSTER.kubectl("delete", "cm", "restart")
        CLUSTER.kill("m1")
        CLUSTER.start("m1")
        settle()
        write("m1", "restart.yaml", config_map("restart", "thursday"))
        settle()
        tap.equal(read("restart"), "")
        path("m1", "restart.yaml").unlink()
        settle()
        write("m1", "restart.yaml", config_map("restart", "thursday"))
        wait("the object", lambda: read("restart") == "thursday")

    with tap.step("an object in two files is named"):
        write("m1", "twice.yaml", config_map("order", "later"))
        notice = "ORDER.YAML and twice.yaml both have ConfigMap order"
        wait("the notice", lambda: notice in str(CLUSTER.ask("status")["notices"]))

    with tap.step("removing a file or an object of it deletes nothing"):
        for member in NAMES:
            path(member, "apps/web.yaml").unlink()
        settle()
        tap.equal([read("web"), read("second")], ["2", "1"])
        wait("no member is named", lambda: not differences())


def check_bad_files():
    good = config_map("never", 1) + "---\n"
    bad = {
        "syntax.yaml": good + SECRET + f"stringData: {{a: {PASSWORD}\n",
        "type.yaml": good + SECRET + f"stringData: {{a: {PASSWORD}}}\n",
        "encoding.yaml": good + SECRET + f"data: {{a: '{PASSWORD}!'}}\n",
        "name.yaml": good + config_map("Not_Valid", 1),
        "field.yaml": good + config_map("typo", 1) + "immutable: {}\n",
        "kind.yaml": good + "{apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: a}}",
        "separator.yaml": config_map("first", 1) + config_map("never", 1),
    }
    with tap.step("each bad file is named, writes nothing, and stops no other"):
        for file, text in bad.items():
            write("m2", file, text)
        os.mkfifo(path("m2", "pipe.yaml"))
        path("m2", "link.yaml").symlink_to("missing")
        path("m2", "binary.yaml").write_bytes(b"\x89PNG\x00")
        for ignored in (".hidden.yaml", "notes.txt", "off.yaml.skip", "off.yaml"):
            write("m2", ignored, good)
        names = [*bad, "pipe.yaml", "link.yaml", "binary.yaml"]
        settle()
        wait("all are named", lambda: all(f" {name} " in str(failures()) for name in names))
        tap.equal([len(failures()), read("never")], [len(names), ""])
        tap.equal(CLUSTER.run(RUTTER, "status").returncode, 5)

    with tap.step("neither the status nor the output has a value of a bad Secret"):
        assert PASSWORD not in json.dumps(failures()), failures()
        assert PASSWORD not in CLUSTER.processes["m2"].output()

    with tap.step("a problem ends when its file is corrected or removed"):
        write("m2", names[0], config_map("corrected", 1))
        for name in names[1:]:
            path("m2", name).unlink()
        wait("no failure is left", lambda: not failures())
        tap.equal(read("corrected"), "1")

    with tap.step("a directory that every user can write to is refused"):
        path("m1", "").chmod(0o777)
        write("m1", "open.yaml", config_map("open", 1))
        wait("it is named", lambda: "chmod o-w" in str(failures()))
        write("m2", "zz-m2.yaml", config_map("m2", "meanwhile"))
        wait("a later file is applied", lambda: read("m2") == "meanwhile")
        tap.equal(read("open"), "")
        path("m1", "").chmod(0o755)
        wait("the file is applied", lambda: read("open") == "1")

    with tap.step("a missing directory is a problem"):
        path("m1", "").rename(HOME / "moved")
        wait("it is named", lambda: "directory of manifests" in str(failures()))


with tempfile.TemporaryDirectory() as folder:
    HOME = Path(folder)
    for NAME in NAMES:
        write(NAME, "apps/web.yaml", config_map("web", 1) + "---\n" + config_map("second", 1))
    write("m2", "a-widget.yml", WIDGET % "early")
    write("m2", "b-definition.yaml", DEFINITION + WIDGET % "own")
    with Members(HOME, lambda name: ["--manifests-dir", path(name, "")]) as CLUSTER:
        CLUSTER.found()
        check_applying()
        check_bad_files()
tap.done()
