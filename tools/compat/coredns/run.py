#!/usr/bin/env python3
"""Asks a node's DNS server and CoreDNS the same questions about the same cluster, and compares
codes, flags and records. differences.tsv lists the accepted differences, each of which must occur.
Standard library only."""

import collections
import contextlib
import ipaddress
import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import objects
import upstream
import wire
from wire import Mode

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
from tap import done, eventually, free_ports, report  # noqa: E402 (the path must be set first)

KUBECTL = Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35"
PACKAGE = "coredns=1.8.4"
# The plug-ins that answer in kubeadm's Corefile, without its cache.
COREFILE = """.:{port} {{
    kubernetes cluster.local in-addr.arpa ip6.arpa {{
        kubeconfig {kubeconfig} {context}
        pods insecure
        fallthrough in-addr.arpa ip6.arpa
    }}
    forward . {upstream}
}}
"""
PATIENCE = 120
ALL_TYPES = list(wire.TYPES)
USUAL_TYPES = ["A", "AAAA", "SRV", "PTR"]
STEPS = {
    "UDP": (Mode(), ALL_TYPES),
    "UDP with EDNS": (Mode(size=1232), USUAL_TYPES),
    "UDP with a large EDNS size": (Mode(size=4096), USUAL_TYPES),
    "TCP": (Mode(tcp=True), USUAL_TYPES),
    "TCP with EDNS": (Mode(tcp=True, size=1232), USUAL_TYPES),
    "the flags CD and DO, without RD": (
        Mode(size=100, flags=wire.FLAGS["cd"], edns_flags=0x8000),
        ["A"],
    ),
    "an unknown EDNS version": (Mode(size=1232, version=1), ["A"]),
}

Difference = collections.namedtuple("Difference", "names types coredns rutter reason")


def kubectl(*arguments, given=None):
    """Returns the command's output."""
    line = [KUBECTL, f"--request-timeout={PATIENCE}s", *arguments]
    return subprocess.run(line, input=given, stdout=subprocess.PIPE, text=True, check=True).stdout


def items(*arguments):
    """The objects that `kubectl get` lists."""
    return json.loads(kubectl("get", *arguments, "-o", "json"))["items"]


def skip(reason):
    """Ends the suite without a result."""
    print(f"SKIPPED coredns: {reason}")
    sys.exit(0)


def create_objects(stack, forward_to):
    """Creates the objects, which `stack` deletes. Returns the names to ask for."""
    settings = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"namespace": "kube-system", "name": "kube-dns"},
        "data": {"upstreamNameservers": json.dumps([forward_to])},
    }
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": objects.NAMESPACE}}
    for created in (settings, namespace):
        kubectl("create", "--validate=false", "-f", "-", given=json.dumps(created))
        stack.callback(kubectl, "delete", "--wait=false", "-f", "-", given=json.dumps(created))
    manifests = {"apiVersion": "v1", "kind": "List", "items": objects.manifests()}
    kubectl("create", "--validate=false", "-f", "-", given=json.dumps(manifests))

    stored = items("services,endpointslices", "-n", objects.NAMESPACE)
    for name in ("kubernetes", "kube-dns"):
        stored += items("services", "-A", f"--field-selector=metadata.name={name}")
    names = [name for one in stored for name in objects.suggested_names(one)]
    return list(dict.fromkeys(names + objects.other_names() + upstream.NAMES))


def start_coredns(stack, program, address, forward_to):
    """Starts CoreDNS, which `stack` stops. It listens on all addresses, and so finds itself behind
    the Service kube-dns, as it does in a pod. Returns its address and port."""
    (port,) = free_ports(1)
    corefile = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "Corefile"
    corefile.write_text(
        COREFILE.format(
            port=port,
            kubeconfig=os.environ["KUBECONFIG"],
            context=kubectl("config", "current-context").strip(),
            upstream=forward_to,
        )
    )
    process = stack.enter_context(subprocess.Popen([program, "-quiet", "-conf", corefile]))
    stack.callback(process.kill)
    return (address, port)


def is_current(server):
    """Whether the server answers, and knows the last Service and the last slice."""
    names = [f"{name}.{objects.NAMESPACE}.svc.{objects.DOMAIN}" for name in ("last", "many")]
    with contextlib.suppress(OSError):
        return all(wire.ask(server, name, "A", Mode(tcp=True)).answers for name in names)
    return False


def comparable(server, name, kind, mode):
    """The response. Which records a truncated one keeps is free, if the whole one has them."""
    response = wire.ask(server, name, kind, mode)
    if mode.version:
        # CoreDNS 1.8 leaves the question and the payload size out of this error.
        return response._replace(question=None, opt=response.opt[1:])
    if kind == "NS":
        # CoreDNS repeats its own address for each interface of the machine that has it.
        response = response._replace(additional=sorted(set(response.additional)))
    if "tc" not in response.flags or mode.tcp:
        return response
    whole = wire.ask(server, name, kind, mode._replace(tcp=True))
    strange = set(response.answers + response.additional) - set(whole.answers + whole.additional)
    types = sorted({record[:2] for record in response.answers})
    return response._replace(answers=types, additional=sorted(strange))


def summary(response):
    """The code and the types of the answers, as differences.tsv has them."""
    return " ".join([response.code, *dict.fromkeys(record[1] for record in response.answers)])


def compare(servers, name, kind, mode, differences, attempts=3):
    """Returns None for equal responses, else the accepted `Difference`, else a description."""
    theirs, ours = (comparable(server, name, kind, mode) for server in servers)
    if theirs == ours:
        return None
    short = (
        name.lower().removesuffix(f".{objects.DOMAIN}").removesuffix(f".{objects.NAMESPACE}.svc")
    )
    for known in differences:
        if (
            re.fullmatch(known.names, short)
            and re.fullmatch(known.types, kind)
            and re.fullmatch(known.coredns, summary(theirs))
            and re.fullmatch(known.rutter, summary(ours))
        ):
            return known
    # On a busy machine, a server may give up waiting for the upstream server.
    if attempts > 1 and "SERVFAIL" in (theirs.code, ours.code):
        return compare(servers, name, kind, mode, differences, attempts - 1)
    fields = zip(wire.Response._fields, theirs, ours, strict=True)
    unequal = [f"{field} {one!s:.150} / {two!s:.150}" for field, one, two in fields if one != two]
    return f"{short} {kind}: CoreDNS {summary(theirs)} / Rutter {summary(ours)}: {unequal[0]}"


def main():
    """Runs one step for each way to ask."""
    install = [HERE.parents[1] / "scripts/conda-package", PACKAGE]
    installed = subprocess.run(install, capture_output=True, text=True, check=False)
    if installed.returncode != 0:
        skip(installed.stderr.strip().splitlines()[-1])
    node = items("nodes")[0]
    if node["status"]["nodeInfo"]["containerRuntimeVersion"].startswith("process:"):
        skip("a node serves DNS only as root")
    address = str(ipaddress.ip_network(node["spec"]["podCIDR"])[1])
    rows = (HERE / "differences.tsv").read_text().splitlines()
    differences = [Difference(*row.split("\t")) for row in rows if not row.startswith("#")]

    seen = set()
    with contextlib.ExitStack() as stack:
        forward_to = upstream.start(*free_ports(1))
        names = create_objects(stack, forward_to)
        eventually("the node knows the objects", lambda: is_current((address, 53)), PATIENCE)
        program = Path(installed.stdout.strip()) / "coredns"
        servers = [start_coredns(stack, program, address, forward_to), (address, 53)]
        eventually("CoreDNS knows the objects", lambda: is_current(servers[0]), PATIENCE)
        for step, (mode, kinds) in STEPS.items():
            found = [compare(servers, n, kind, mode, differences) for n in names for kind in kinds]
            seen.update(found)
            report(step, "\n".join(one for one in found if isinstance(one, str)))
            print(f"#   {found.count(None)} of {len(found)} responses are equal")
    unused = [str(known) for known in differences if known not in seen]
    report("each accepted difference occurs", "\n".join(unused))
    done()


main()
