"""Plays generated scenarios against Rutter and against Kubernetes, and compares each step. A
scenario is a function of a server and a random generator that yields (label, facts)."""

import argparse
import os
import random
import re

import definitions
import sequences
import servers
import webhooks
import workloads
from run import cases, rows, tap

KNOWN = [re.compile(row[0]) for row in rows(cases.HERE / "behaviour.tsv")]
DELETING = ".metadata.deletionTimestamp"
SEEN = []
# Each scenario, and its number of seeds. Those with one seed are not random.
SCENARIOS = [
    (sequences.requests, 40),
    (sequences.special_creates, 1),
    (definitions.versions, 2),
    (definitions.patterns, 3),
    (definitions.constraints, 2),
    (sequences.error_texts, 1),
    (webhooks.reviews, 1),
    (workloads.controllers, 1),
]


def compare(scenario, seed, pair):
    """Yields the differences. It stops when only one server has accepted a write."""
    players = [scenario(server, random.Random(seed)) for server in pair]
    for (label, ours), (_, theirs) in zip(*players, strict=True):
        subjects = sorted(ours.keys() | theirs.keys())
        codes = ours.get("code"), theirs.get("code")
        if codes[0] != codes[1]:
            message = ours.get("message") or theirs.get("message")
            yield f"{label}: code: rutter {codes[0]}, kubernetes {codes[1]}: {message}"
            if min(codes) < 300 and re.match("POST|PUT|PATCH|DELETE", label):
                return
            continue
        for subject in subjects:
            left, right = ours.get(subject, "-"), theirs.get(subject, "-")
            if left != right and subject != "message":
                yield f"{label}: {subject}: rutter {left}, kubernetes {right}"
        if ours.get(DELETING) != theirs.get(DELETING):
            return


def unlisted(scenario, seed, pair):
    """The differences that behaviour.tsv does not list. What kube-controller-manager writes depends
    on its timing, so that scenario has several attempts."""
    for attempt in range(3 if scenario is workloads.controllers else 1):
        lines = list(compare(scenario, seed + attempt, pair))
        SEEN.extend(lines)
        lines = [line for line in lines if not any(known.search(line) for known in KNOWN)]
        if not lines:
            break
    return lines


def main():
    """Reports a step for each scenario."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default="", metavar="REGEX", help="the names of the scenarios")
    parser.add_argument("--times", type=int, default=1, help="multiplies the numbers of seeds")
    parser.add_argument("--output", default=os.devnull, help="a file for all differences")
    arguments = parser.parse_args()

    with servers.kube_apiserver() as peer, open(arguments.output, "w") as output:
        pair = servers.cluster(os.environ["KUBECONFIG"]), peer
        for scenario, seeds in SCENARIOS:
            if not re.search(arguments.only, scenario.__name__):
                continue
            with tap.step(scenario.__name__):
                lines = "".join(
                    f"{seed} {line}\n"
                    for seed in range(seeds * arguments.times if seeds > 1 else 1)
                    for line in unlisted(scenario, seed, pair)
                )
                assert not lines, lines
        print(*SEEN, sep="\n", file=output)


try:
    main()
except servers.Unavailable as reason:
    print(f"SKIPPED behaviour: {reason}")
tap.done()
