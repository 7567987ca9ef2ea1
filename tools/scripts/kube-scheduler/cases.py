#!/usr/bin/env python3
"""Prints each recorded cluster with kube-scheduler's answers, as one line of JSON.

Usage: cases.py [SEED...]
"""

import gzip
import json
import pathlib
import sys
import zlib

import clusters

RECORDING = pathlib.Path(__file__).with_name("answers.jsonl.gz")


def checksum(text):
    return zlib.crc32(text.encode())


def main(seeds):
    with gzip.open(RECORDING, "rt") as lines:
        for line in lines:
            recorded = json.loads(line)
            if seeds and recorded["seed"] not in seeds:
                continue
            cluster = json.dumps(clusters.draw(recorded["seed"]))
            if checksum(cluster) != recorded["checksum"]:
                sys.exit(
                    f"seed {recorded['seed']} no longer gives the recorded cluster: run record.py "
                    "again"
                )
            print(f'{{"cluster": {cluster}, "recorded": {line.strip()}}}')


if __name__ == "__main__":
    main([int(seed) for seed in sys.argv[1:]])
