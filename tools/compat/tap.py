"""The output format of all suites: one line per step, `ok NAME` or `not ok NAME` followed by `#`
lines with the reason. Exits with 1 if any step failed. Standard library only."""

import contextlib
import os
import sys
import threading
import traceback
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "testing"))
from clusters import eventually, free_ports  # noqa: E402, F401 (for the suites)

HERE = os.path.dirname(os.path.abspath(__file__)) + "/"
FAILED = []


def report(name, why=None):
    """Reports one step. `why` is the reason if it failed."""
    print(f"not ok {name}" if why else f"ok {name}")
    if why:
        FAILED.append(name)
        for line in str(why).strip().splitlines()[:40]:
            print(f"#   {line}")
    sys.stdout.flush()


@contextlib.contextmanager
def step(name):
    """Any exception fails the step, and the suite continues."""
    try:
        yield
    except Exception as problem:  # noqa: BLE001 (a failed step must not end the suite)
        last = traceback.extract_tb(problem.__traceback__)[-1]
        mine = [
            frame
            for frame in traceback.extract_tb(problem.__traceback__)
            if frame.filename.startswith(HERE) and frame.filename != __file__
        ]
        where = mine[-1] if mine else last
        report(
            name,
            f"{type(problem).__name__}: {problem}\nat "
            f"{where.filename.rsplit('/', 1)[-1]}:{where.lineno}: {where.line}",
        )
    else:
        report(name)


def equal(got, wanted):
    """Fails with both values if they differ."""
    if got != wanted:
        raise AssertionError(f"got {got!r}, wanted {wanted!r}")


def done():
    """Exits with 1 if any step failed."""
    code = 1 if FAILED else 0
    if threading.active_count() == 1:
        sys.exit(code)
    # Some threads of the clients cannot be stopped, such as a candidate of a leader election.
    # Python can abort if one of them runs while the interpreter shuts down, so skip that.
    sys.stdout.flush()
    os._exit(code)
