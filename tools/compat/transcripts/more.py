#!/usr/bin/env python3
"""Less common commands of kubectl 1.35: runs each line of more.txt and checks its exit code and
output. Standard library only."""

import itertools
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
from tap import done, report  # noqa: E402 (the path must be set first)

KUBECTL = Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35"
NAMESPACE = "compat-more"
TIMEOUT = 90
# A command may begin with environment variables.
SETTING = re.compile(r"[A-Za-z_]+=")


def commands():
    """[(must fail, command, expected output)]"""
    found = []
    for line in (HERE / "more.txt").read_text().splitlines():
        if line.startswith(("$ ", "! ")):
            found.append([line[0] == "!", line[2:], ""])
        elif line and not line.startswith("# "):
            found[-1][2] = line
    return found


def run(line, home):
    """(exit code, both outputs)."""
    arguments = [word.replace("FILES", str(home)) for word in line.split()]
    settings = list(itertools.takewhile(SETTING.match, arguments))
    environment = (
        os.environ
        | {"HOME": str(home), "KUBECTL_APPLYSET": "true"}
        | dict(one.split("=", 1) for one in settings)
    )
    arguments = arguments[len(settings) :]
    process = subprocess.run(
        ["timeout", str(TIMEOUT), str(KUBECTL), "--namespace", NAMESPACE, *arguments],
        cwd=home,
        env=environment,
        text=True,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
    )
    return process.returncode, process.stdout


with tempfile.TemporaryDirectory() as directory:
    shutil.copytree(HERE / "files", directory, dirs_exist_ok=True)
    certificate = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:prime256v1",
        "-nodes",
        "-subj",
        "/CN=compat",
        "-keyout",
        f"{directory}/tls.key",
        "-out",
        f"{directory}/tls.crt",
    ]
    subprocess.run(certificate, check=True, capture_output=True)
    run(f"delete namespace {NAMESPACE} --ignore-not-found", directory)
    for fails, command, wanted in commands():
        code, output = run(command, directory)
        passed = (code != 0) == fails and wanted in output
        report(
            command,
            None
            if passed
            else f"exited with {code}, expected output {wanted!r}\n"
            + "\n".join(output.splitlines()[-12:]),
        )
done()
