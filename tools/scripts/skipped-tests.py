#!/usr/bin/env python3
"""skipped-tests.py JUNIT: copies nextest's output from standard input, and inserts before its
summary the tests that this machine could not run. Such a test passes and prints `SKIPPED: reason`,
or `SKIPPED what: reason` if it leaves out one step. If CI is set, a test that could not use
containerd fails the run."""

import os
import re
import sys
from xml.etree import ElementTree


def skipped(report):
    for test in ElementTree.parse(report).iter("testcase"):
        for line in set(re.findall(r"^SKIPPED(.*)", "\n".join(test.itertext()), re.MULTILINE)):
            yield f"     SKIPPED {test.get('classname')} {test.get('name')}: {line.lstrip(': ')}"


def main():
    sys.stdin.reconfigure(errors="replace")
    summary = ""
    for line in sys.stdin:
        if re.match(r"\s*Summary \[", re.sub(r"\x1b\[[0-9;]*m", "", line)):
            # The report is complete only when nextest has exited.
            summary = line + sys.stdin.read()
        else:
            print(line, end="", flush=True)
    lines = []
    if os.path.exists(sys.argv[1]):
        lines = sorted(skipped(sys.argv[1]))
        print(
            "This machine could not run these tests, which count as passed below:"
            if lines
            else "This machine could run every test.",
            *lines,
            sep="\n",
        )
    print(summary, end="")
    if os.environ.get("CI") and any("containerd" in line for line in lines):
        sys.exit("CI must run the tests that need containerd: see the skipped tests above")


main()
