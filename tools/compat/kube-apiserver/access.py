"""Sends the spellings of `tools/testing/spellings.py` to Rutter and to a real kube-apiserver, from
the same roles. On the routes that both have, Rutter must serve no request that kube-apiserver
refuses. It may refuse more."""

import os
import re
import sys
from pathlib import Path

import servers

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
import spellings
import tap


def differences(ours, theirs, route, roles):
    """Yields a line for each request that only Rutter serves. The prefix /asof/ is Rutter's own."""
    requests = [one for one in route.spellings if not one.path.startswith("/asof/")]
    candidates = spellings.served(ours, requests)
    for role in [None, *roles]:
        served = spellings.served(ours, candidates, role) if role else candidates
        accepted = spellings.served(theirs, served, role)
        for request in served.keys() - accepted.keys():
            user = role.name if role else "the administrator"
            yield f"{user}: {spellings.describe(request, served[request])}"


def compare(ours, theirs):
    """Reports a step for each group, and one for the non-resource URLs."""
    shared = {(root, resource["name"]) for root, resource in spellings.resources(theirs)}
    listed = [one for one in spellings.resources(ours) if (one[0], one[1]["name"]) in shared]
    steps = {}
    for route in spellings.resource_routes(listed):
        lines = steps.setdefault(re.match("/api/v1|/apis/[^/]+", route.name)[0], [])
        lines += differences(ours, theirs, route, spellings.RESOURCE_ROLES)
    lines = steps.setdefault("non-resource URLs", [])
    for route in spellings.document_routes():
        lines += differences(ours, theirs, route, spellings.URL_ROLES)

    for step, lines in steps.items():
        summary = [f"kube-apiserver refuses {len(lines)} requests that Rutter serves"]
        tap.report(step, "\n".join(summary + sorted(lines)) if lines else None)


def main():
    ours = spellings.connect(os.environ["KUBECONFIG"])
    try:
        with servers.kube_apiserver(flags=["--authorization-mode=Node,RBAC"]) as peer:
            url = f"https://{peer.connection.host}:{peer.connection.port}"
            theirs = spellings.Server(url, peer.context, servers.TOKEN)
            spellings.prepare(theirs)
            spellings.prepare(ours)
            compare(ours, theirs)
            spellings.clean_up(ours)
    except servers.Unavailable as reason:
        print(f"SKIPPED kube-apiserver: {reason}")
        return
    tap.done()


if __name__ == "__main__":
    main()
