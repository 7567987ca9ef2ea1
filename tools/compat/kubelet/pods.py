"""Generates the pods whose containers report what they see. Each table has unusual values of one
kind of field. Each value runs once alone, and then with random values of the other tables."""

import base64
import os
import random
import stat
from pathlib import Path

import images
from device_plugin import field

# A directory that each node has in its own /run.
HOST = Path("/run/host")
PATH = {"Env": ["PATH=/bin", "OF_IMAGE=1"]}
IMAGES = {
    "plain": PATH | {"Cmd": ["/busybox", "sleep", "inf"]},
    "bare": {},
    "named": PATH | {"User": "app", "WorkingDir": "/home/app"},
    "numbered": PATH | {"User": "1000:50", "StopSignal": "usr1"},
    "entry": PATH | {"Entrypoint": ["sh", "/observe", "/dev/null"], "Cmd": ["$(OF_IMAGE)"]},
}
DATA = {"key": "value", "1.odd-key": "two\nlines\n", "EMPTY": "", "REFERS": "$(key)"}
OBJECTS = {
    "configmaps": {"data": DATA, "binaryData": {"binary": base64.b64encode(b"\xff1").decode()}},
    "secrets": {"stringData": DATA},
    "services": {
        "spec": {
            "clusterIP": "10.96.0.77",
            "ports": [{"name": "a-b", "port": 53, "protocol": "UDP"}],
        }
    },
}
SOURCE = {"name": "source"}
ANNOTATIONS = {"odd": 'a "b"\n\t\\ é \x01 \x7f \u00a0 <&>', "odd.too": ""}


def amount(resource, divisor="1", **more):
    """A `resourceFieldRef`."""
    return {"resourceFieldRef": {"resource": resource, "divisor": divisor} | more}


def items(*paths, **more):
    """The source's entry `key` at each of these paths."""
    return SOURCE | {"items": [{"key": "key", "path": path} | more for path in paths]}


ANNOTATIONS_FILE = {"path": "a/notes", "fieldRef": {"fieldPath": "metadata.annotations"}}
TOKEN = {"serviceAccountToken": {"path": "token"}}
VOLUMES = {
    "empty": {"emptyDir": {}},
    "other": {"emptyDir": {}},
    "memory": {"emptyDir": {"medium": "Memory"}},
    "small": {"emptyDir": {"medium": "Memory", "sizeLimit": "1M"}},
    "huge": {"emptyDir": {"medium": "Memory", "sizeLimit": "1Pi"}},
    "zero": {"emptyDir": {"medium": "Memory", "sizeLimit": "0"}},
    "map": {"configMap": SOURCE},
    "modes": {"configMap": items("a/b/c", ".hidden", "a b", mode=0o111) | {"defaultMode": 0}},
    "unclean": {"configMap": items("./a", "b//c", "d/./e", "f/")},
    "secret": {"secret": {"secretName": "source", "defaultMode": 0o400}},
    "absent": {"secret": {"secretName": "absent", "optional": True}},
    "downward": {"downwardAPI": {"items": [ANNOTATIONS_FILE]}},
    "projected": {
        "projected": {"sources": [{"configMap": SOURCE}, {"secret": items("binary")}, TOKEN]}
    },
    "host": {"hostPath": {"path": f"{HOST}//directory/"}},
    "link": {"hostPath": {"path": f"{HOST}/link", "type": "Directory"}},
    "file": {"hostPath": {"path": f"{HOST}/new-file", "type": "FileOrCreate"}},
    "new": {"hostPath": {"path": f"{HOST}/new/directory"}},
    "outer": {"hostPath": {"path": f"{HOST}/outer"}},
    "dev": {"hostPath": {"path": f"{HOST}/dev"}},
    "device": {"hostPath": {"path": "/dev/zero", "type": "CharDevice"}},
}


def mount(volume, path, **more):
    """One of `volumeMounts`."""
    return {"name": volume, "mountPath": path} | more


def mounts(*entries):
    """The field `volumeMounts`."""
    return {"volumeMounts": list(entries)}


def variables(*pairs):
    """The field `env`. A value that is no text is a `valueFrom`."""
    return {
        "env": [
            {"name": name, "value" if isinstance(value, str) else "valueFrom": value}
            for name, value in pairs
        ]
    }


def security(**settings):
    """The field `securityContext`."""
    return {"securityContext": settings}


def resources(requests=None, **limits):
    """The field `resources`."""
    return {"resources": {"requests": requests, "limits": limits}}


def image(name):
    """The field `image`."""
    return {"image": f"example.com/{name}:1"}


# Only one container uses each of these, because it could fail or leave files in the volume.
PRIVATE = ("unclean", "outer", "dev")
EACH_VOLUME = mounts(*(mount(name, f"/data/{name}") for name in VOLUMES if name not in PRIVATE))
MOUNTS = {
    "etc": mounts(mount("empty", "/etc")),
    "tmp": mounts(mount("empty", "/tmp")),
    "shm": mounts(mount("small", "/dev/shm")),
    "odd-paths": mounts(
        *(mount("host", path) for path in ("relative", "/a//b/", "/c/../d", "/é f", "/dev/x"))
    ),
    "through-link": mounts(mount("host", "/var/run/inner"), mount("empty", "/run")),
    "inner-first": mounts(
        mount("map", "/data/a/b"), mount("other", "/data/a"), mount("empty", "/data")
    ),
    "in-map": mounts(mount("map", "/data"), mount("empty", "/data/a/b")),
    "same-path": mounts(mount("host", "/data/"), mount("map", "/data")),
    "own-files": mounts(
        *(
            mount("map", f"/etc/{name}", subPath="key")
            for name in ("hosts", "hostname", "/resolv.conf")
        )
    ),
    "sub-paths": mounts(
        mount("empty", "/data"),
        mount("empty", "/a", subPath="./a//b/"),
        mount("host", "/b", subPath=".", readOnly=True),
    ),
    "propagation": mounts(mount("host", "/data", mountPropagation="HostToContainer")),
    "cgroups": mounts(mount("host", "/sys/fs/cgroup")),
}
MESSAGES = {
    f"message-{name}": {"terminationMessagePath": path}
    for name, path in {
        "tmp": "/tmp/termination-log",
        "new": "/new//deep/message",
        "relative": "message",
    }.items()
}
DIRECTORIES = {
    "directory-new": {"workingDir": "/work/a b/"},
    "directory-link": {"workingDir": "/var/run"},
}
USERS = {
    "user-known": security(runAsUser=1000),
    "user-unknown": security(runAsUser=2147483647, runAsGroup=7),
    "group-only": security(runAsGroup=50),
    "read-only": security(readOnlyRootFilesystem=True, allowPrivilegeEscalation=False),
    "add-and-drop": security(
        capabilities={"add": ["NET_ADMIN", "sys_time"], "drop": ["NET_ADMIN", "chown"]}
    ),
    "all-and-all": security(capabilities={"add": ["ALL", "KILL"], "drop": ["all"]}),
    "all-but-one": security(capabilities={"add": ["ALL"], "drop": ["KILL"]}),
    "user-capable": security(runAsUser=7, capabilities={"add": ["NET_ADMIN"], "drop": ["ALL"]}),
    "seccomp": security(seccompProfile={"type": "RuntimeDefault"}),
}
FIELDS = (
    "metadata.annotations['odd'] metadata.labels['none'] spec.nodeName status.podIPs status.hostIPs"
)
AMOUNTS = variables(
    *(
        (f"{side}.{name}", amount(f"{side}.{name}"))
        for side in ("limits", "requests")
        for name in ("cpu", "memory", "ephemeral-storage")
    ),
    ("millicores", amount("limits.cpu", "1m")),
    ("megabytes", amount("requests.memory", "1M")),
)
VARIABLES = {
    "expansion": variables(
        ("A", "$(B)"),
        ("B", "1"),
        ("B", "$(B)$$(B)$$$(B)$($(B))$()$(B$"),
        ("C", "$(SOURCE_PORT) $(OF_IMAGE) $(HOSTNAME)"),
    )
    | {"args": ["$(A)", "$(B)", "", "$$", "$(SOURCE_PORT)", "é$("]},
    "overrides": variables(
        ("HOSTNAME", "x"),
        ("HOME", ""),
        ("PATH", ""),
        ("OF_IMAGE", ""),
        ("SOURCE_PORT", "1"),
        ("1 odd.name", "é=\n"),
    ),
    "sources": variables(
        ("key", "$(key)$(REFERS)"),
        ("EMPTY", {"secretKeyRef": SOURCE | {"key": "no", "optional": True}}),
    )
    | {"envFrom": [{"configMapRef": SOURCE}, {"secretRef": SOURCE, "prefix": "1-"}]},
    "fields": variables(*((path, {"fieldRef": {"fieldPath": path}}) for path in FIELDS.split())),
}
LIMITS = {
    "limits-odd": AMOUNTS | resources({"cpu": "0.1m", "memory": "100m"}, cpu="1001m", memory="1e8"),
    "limits-zero": AMOUNTS | resources(cpu="0", memory="0"),
    "request-zero": AMOUNTS | resources({"cpu": "0", "memory": "0"}, cpu="300m", memory="1Ei"),
    "limits-disk": AMOUNTS | resources({"memory": "64Mi"}, **{"ephemeral-storage": "0.1Gi"}),
}
STREAMS = {"terminal": {"tty": True, "stdin": True}, "input": {"stdin": True}}
TABLES = [MOUNTS, MESSAGES, DIRECTORIES, USERS, VARIABLES, LIMITS, STREAMS]

# These values run only alone, because they prevent a start, or differ for a documented reason.
SINGLES = {
    "message-in-volume": MOUNTS["tmp"] | MESSAGES["message-tmp"],
    "message-at-volume": mounts(mount("file", "/message")) | {"terminationMessagePath": "/message"},
    "message-in-map": mounts(mount("map", "/tmp")) | MESSAGES["message-tmp"],
    "message-directory": {"terminationMessagePath": "/tmp"},
    "map-at-etc": mounts(mount("map", "/etc")),
    "volume-at-file": mounts(mount("empty", "/etc/passwd")),
    "volume-in-proc": mounts(mount("empty", "/proc/x")),
    "expression": mounts(mount("empty", "/data"), mount("empty", "/a", subPathExpr="$(A)/$$(A)"))
    | variables(("A", "x y")),
    "expression-missing": mounts(mount("empty", "/a", subPathExpr="$(A)")),
    "expression-outside": mounts(mount("empty", "/a", subPathExpr="$(A)")) | variables(("A", "..")),
    "directory-relative": {"workingDir": "tmp"},
    "directory-file": {"workingDir": "/etc/passwd"},
    "image-bare": image("bare"),
    "image-named": image("named"),
    "image-numbered": image("numbered"),
    "image-other-user": image("numbered") | security(runAsUser=7),
    "image-entry": image("entry") | {"command": None},
    "image-arguments": image("entry") | {"command": None, "args": ["a"]},
    "no-command": image("bare") | {"command": None},
    "unknown-command": {"command": ["absent"]},
    "non-root-image": security(runAsNonRoot=True),
    "non-root-zero": security(runAsNonRoot=True, runAsUser=0),
    "non-root-named": image("named") | security(runAsNonRoot=True),
    "capability-prefix": security(
        capabilities={"add": ["CAP_NET_ADMIN", "NONE"], "drop": ["CAP_KILL"]}
    ),
    "privileged": security(privileged=True)
    | mounts(
        mount("outer", "/run", mountPropagation="Bidirectional"), mount("host", "/var/run/inner")
    ),
    "privileged-dev": security(privileged=True) | mounts(mount("dev", "/dev")),
    "missing-key": variables(("A", {"configMapKeyRef": SOURCE | {"key": "binary"}})),
    "missing-secret": {"envFrom": [{"secretRef": {"name": "absent"}}]},
    "zero-byte": variables(("A", "a\0b")),
}

# What each device plug-in adds to its usual answer.
PLUGINS = {
    "directory": field(3, field(1, "/dev/card"), field(2, f"{HOST}/devices"), field(3, "rw")),
    "link": field(
        3, field(1, "/dev/card/0"), field(2, f"{HOST}/devices/by-path/card"), field(3, "w")
    ),
    "none": field(3, field(1, "/dev/card"), field(2, f"{HOST}/directory"), field(3, "rw")),
    "mount": field(2, field(1, "/tmp/driver"), field(2, f"{HOST}/directory")),
}
SINGLES |= {
    f"device-{name}": resources(**{f"example.com/{name}": 3})
    | MOUNTS["tmp"]
    | security(runAsUser=7)
    | variables(("IDS", "own"))
    for name in PLUGINS
}

DNS = {
    "nameservers": ["192.0.2.1", "192.0.2.1"],
    "searches": ["a.", "."],
    "options": [{"name": "ndots", "value": ""}],
}
ALIASES = [{"ip": "192.0.2.1", "hostnames": ["a", "b"]}, {"ip": "::1"}]
SYSCTLS = [
    {"name": "kernel/shm_rmid_forced", "value": "1"},
    {"name": "net.ipv4.ip_unprivileged_port_start", "value": "80"},
]
# The fields of a pod, and those of its only container.
PODS = {
    "volumes": ({}, EACH_VOLUME | AMOUNTS),
    "message-shm": ({}, MOUNTS["shm"] | {"terminationMessagePath": "/dev/shm/message"}),
    "unclean-items": ({}, mounts(mount("unclean", "/data"))),
    "fs-group": (security(runAsUser=1000, fsGroup=9, supplementalGroups=[0, 9, 3]), EACH_VOLUME),
    "guaranteed": (
        security(runAsUser=7, sysctls=SYSCTLS),
        EACH_VOLUME | resources(cpu="300m", memory="64Mi"),
    ),
    "pod-limits": (
        resources({"cpu": "10m", "memory": "90Mi"}, cpu="700m", memory="99Mi"),
        EACH_VOLUME | AMOUNTS,
    ),
    "critical": ({"priorityClassName": "system-node-critical", "enableServiceLinks": False}, {}),
    "names": (
        {
            "hostname": "h",
            "subdomain": "s",
            "setHostnameAsFQDN": True,
            "hostAliases": ALIASES,
            "dnsConfig": DNS,
        },
        {},
    ),
    "shared": (
        {
            "shareProcessNamespace": True,
            "dnsPolicy": "None",
            "dnsConfig": DNS,
            "hostnameOverride": "a.b",
        },
        {},
    ),
    "host": (
        {"hostNetwork": True, "hostPID": True, "hostname": "h", "hostAliases": ALIASES},
        VARIABLES["fields"],
    ),
}
# A sandbox costs more than a container, so containers share pods.
CONTAINERS_PER_POD = 12


def prepare_machine(home):
    """Makes the files that the pods refer to, and returns the archives of the images."""
    for directory in ("directory", "dev", "devices/by-path", "devices/more", "gates"):
        (HOST / directory).mkdir(parents=True)
    (HOST / "directory/file").write_text("of the host\n")
    os.mknod(HOST / "dev/null", stat.S_IFCHR | 0o666, os.makedev(1, 3))
    (HOST / "link").symlink_to("directory")
    for name, minor in {"control": 200, "more/pcm": 229}.items():
        os.mknod(HOST / "devices" / name, stat.S_IFCHR | 0o640, os.makedev(10, minor))
    (HOST / "devices/by-path/card").symlink_to("../control")

    files = dict.fromkeys(["bin", "etc", "run", "tmp", "var"]) | {
        "busybox": images.busybox(),
        "observe": Path(__file__).with_name("observe.sh").read_bytes(),
        "etc/passwd": b"root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/home/app:/bin/sh\n",
        "etc/group": b"root:x:0:\napp:x:1001:\nstaff:x:50:app\n",
    }
    layer = images.archive(files, {"bin/sh": "/busybox", "var/run": "../run"})
    for name, settings in IMAGES.items():
        (home / f"{name}.tar").write_bytes(images.image(image(name)["image"], layer, settings))
    return [home / f"{name}.tar" for name in IMAGES]


def pod(name, containers, **fields):
    """A pod on the node n1."""
    spec = {"nodeName": "n1", "automountServiceAccountToken": False, "containers": containers}
    return {"metadata": {"name": name, "annotations": ANNOTATIONS}, "spec": spec | fields}


def observing_pod(name, cases, fields):
    """A pod with a container for each of {label: fields}, and the labels by the containers' names.
    The containers share no volume, because they would see each other's mount points."""
    containers, volumes, labels = [], {}, {}
    for number, (label, case) in enumerate(cases.items()):
        message = os.path.join("/", case.get("terminationMessagePath", "/dev/termination-log"))
        own_mounts = []
        for entry in case.get("volumeMounts", []):
            own_mounts.append(entry | {"name": f"{entry['name']}-{number}"})
            volumes[own_mounts[-1]["name"]] = VOLUMES[entry["name"]]
        defaults = {"name": f"c{number}", "command": ["/bin/sh", "/observe", message]}
        containers.append(defaults | image("plain") | case | mounts(*own_mounts))
        labels[defaults["name"]] = label
    volumes = [{"name": key} | source for key, source in volumes.items()]
    return pod(name, containers, volumes=volumes, restartPolicy="Never", **fields), labels


def generate(seed, mixes):
    """Yields each pod with the labels of its containers."""
    cases = {label: case for table in [*TABLES, SINGLES] for label, case in table.items()}
    generator = random.Random(seed)
    for _ in range(mixes):
        chosen = [generator.choice(list(table)) for table in TABLES if generator.random() < 0.7]
        mixed = {}
        for label in chosen:
            mixed |= cases[label] | {"env": mixed.get("env", []) + cases[label].get("env", [])}
        cases["+".join(["mix", *chosen])] = mixed

    ordered = list(cases.items())
    for first in range(0, len(ordered), CONTAINERS_PER_POD):
        yield observing_pod(f"values-{first}", dict(ordered[first:][:CONTAINERS_PER_POD]), {})
    for name, (fields, case) in PODS.items():
        yield observing_pod(name, {name: case}, fields)
