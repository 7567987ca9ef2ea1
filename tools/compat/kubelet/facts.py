"""Turns what a container has printed, and a pod's status, into {subject: value} without the values
that each node chooses itself."""

import base64
import json
import re

CHOICES = {
    r"\d{4}-\d\d-\d\dT[\d:.]+Z": "TIME",
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}": "UID",
    r"(containerd|rutter)://[\w.-]+|sha256:[0-9a-f]{64}": "ID",
    r"\b10\.2\d\d\.\d+\.\d+": "POD_ADDRESS",
    r"\.\.\d[\w.-]+": "..VERSION",
    r"eyJ[\w.-]+": "TOKEN",
}
# A kubelet notes in its own copy of a pod when and where it has found the pod.
KUBELET_ANNOTATION = re.compile(r":kubernetes\.io/config\.(seen|source)=")


def neutral(text):
    """The text with a name in place of each time, id and address."""
    for pattern, name in CHOICES.items():
        text = re.sub(pattern, name, text)
    return text


def flatten(value, path):
    """{path: value} for each leaf. The items of a list go by their names or types."""
    if isinstance(value, list) and value and isinstance(value[0], dict):
        value = {item.get("name", item.get("type", at)): item for at, item in enumerate(value)}
    if not isinstance(value, dict):
        return {} if value is None else {path: neutral(json.dumps(value))}
    leaves = {}
    for key, inner in value.items():
        leaves |= flatten(inner, f"{path}.{key}")
    return leaves


def of_mounts(lines):
    """The type, flags and size of each mount that no later one hides."""
    found = {}
    for line in lines:
        mount, system = (part.split() for part in line.split(" - "))
        hidden = re.compile(rf"\w+ {re.escape(mount[4])}(/|$)")
        found = {subject: value for subject, value in found.items() if not hidden.match(subject)}
        # Nothing is mounted below the root from outside, so its propagation has no effect.
        propagation = [tag.split(":")[0] for tag in mount[6:] if mount[4] != "/"]
        found[f"mount {mount[4]}"] = " ".join([system[0], mount[5], *propagation])
        if size := re.search(r"size=(\w+)", system[-1]):
            found[f"size {mount[4]}"] = size[1]
    return found


def of_container(log):
    """The facts in the output of observe.sh."""
    parts = re.split(r"(?m)^== (\w+)\n", log.replace("\r\n", "\n"))
    sections = {
        name: text.split("\n")[:-1] for name, text in zip(parts[1::2], parts[2::2], strict=True)
    }
    found = of_mounts(sections["mounts"])
    for variable in base64.b64decode("".join(sections["variables"])).decode().split("\0")[:-1]:
        name, _, value = variable.partition("=")
        found[f"variable {name}"] = neutral(repr(value))
    for line in sections["files"]:
        path, _, details = neutral(line).partition("|")
        found[f"file {path}"] = details.removesuffix(f" {path}")
    for section in ("contents", "process"):
        for line in sections[section]:
            if not KUBELET_ANNOTATION.search(line):
                name, _, value = neutral(line).partition(":")
                found.setdefault(f"{section} {name}", []).append(" ".join(value.split()))
    return found
