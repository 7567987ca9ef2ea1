"""A pytest plug-in that gives a test a Rutter cluster of its own: the fixture `rutter_cluster`.

Each cluster is a process of `rutter test run`. Its command is a small shell script, which prints
the path of the kubeconfig and then waits for the test's result. So the cluster also ends if pytest
is killed, because the script then reads the end of its input."""

import importlib.metadata
import os
import shlex
import subprocess
import tempfile
from pathlib import Path

import pytest

__all__ = ["Cluster", "ClusterError", "program"]

_WAIT_FOR_RESULT = 'echo "$KUBECONFIG"; read -r code; exit "${code:-0}"'
_HAS_FAILED = pytest.StashKey[bool]()
_KEPT_LOGS = pytest.StashKey[list]()


class ClusterError(Exception):
    """A cluster did not start, or has ended before it was stopped. The text is that of `rutter`."""


def program():
    """Returns the path of this package's `rutter`, which works also if PATH does not have it."""
    files = importlib.metadata.distribution("pytest-rutter").files
    # After `pip install --target`, the recorded path is wrong, and the program is beside this file.
    beside = Path(__file__).with_name("bin") / "rutter"
    for path in (beside, *(Path(file.locate()) for file in files if file.name == "rutter")):
        if path.is_file():
            return path.resolve()
    raise ClusterError("the program rutter is missing: install pytest-rutter again")


class Cluster:
    """A running cluster. `flags` are those of `rutter test run`.

    `kubeconfig` is the path of its administrator's kubeconfig. A `with` block points KUBECONFIG at
    it, and stops the cluster at its end. Raises ClusterError if the cluster does not start."""

    def __init__(self, *flags):
        self._errors = tempfile.TemporaryFile("w+")
        self._process = subprocess.Popen(
            [program(), "test", "run", *map(str, flags), "--", "/bin/sh", "-c", _WAIT_FOR_RESULT],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            text=True,
            # Ctrl-C must reach only pytest, whose other fixtures may still need the cluster.
            start_new_session=True,
        )
        self.kubeconfig = self._process.stdout.readline().rstrip("\n")
        if not os.path.isfile(self.kubeconfig):
            raise ClusterError(self._finish(0) or f"rutter exited with {self._process.returncode}")

    def stop(self, keep_log=False):
        """Ends the cluster. With `keep_log`, its log is written below the folder of --keep."""
        code = 1 if keep_log else 0
        errors = self._finish(code)
        if self._process.returncode != code:
            raise ClusterError(f"the cluster has ended with {self._process.returncode}: {errors}")

    def _finish(self, code):
        """Tells the script its exit code, and returns the errors that `rutter` has printed."""
        self._process.communicate(f"{code}\n")
        with self._errors as errors:
            errors.seek(0)
            return errors.read().strip()

    def _set_environment(self, monkeypatch):
        monkeypatch.setenv("KUBECONFIG", self.kubeconfig)
        # In a pod, some clients would prefer that pod's cluster.
        monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)

    def __enter__(self):
        self._monkeypatch = pytest.MonkeyPatch()
        self._set_environment(self._monkeypatch)
        return self

    def __exit__(self, *_):
        self._monkeypatch.undo()
        self.stop()


@pytest.fixture
def rutter_cluster(request, monkeypatch, tmp_path_factory):
    """A new Cluster. KUBECONFIG points at it during the test."""
    marker = request.node.get_closest_marker("rutter")
    if marker and marker.kwargs:
        raise ClusterError('the marker takes flags, as in @pytest.mark.rutter("--nodes=3")')
    flags = marker.args if marker else request.config.getini("rutter_flags")
    folder = tmp_path_factory.mktemp("rutter")
    if not any(str(flag).split("=")[0] == "--keep" for flag in flags):
        flags = ["--keep", folder, *flags]
    cluster = Cluster(*flags)
    cluster._set_environment(monkeypatch)

    yield cluster

    cluster.stop(keep_log=request.node.stash.get(_HAS_FAILED, False))
    request.node.stash[_KEPT_LOGS] = list(folder.iterdir())


def pytest_addoption(parser):
    parser.addini("rutter_flags", "flags of `rutter test run` for each cluster", type="args")


def pytest_configure(config):
    text = "rutter(*flags): flags of `rutter test run` for this test, in place of rutter_flags"
    config.addinivalue_line("markers", text)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed:
        item.stash[_HAS_FAILED] = True
    # The report also reaches the main process of pytest-xdist.
    report.rutter_logs = [str(log) for log in item.stash.get(_KEPT_LOGS, [])]
    return report


def pytest_terminal_summary(terminalreporter):
    for reports in list(terminalreporter.stats.values()):
        for report in reports:
            for log in getattr(report, "rutter_logs", []):
                command = f"rutter console --dir {shlex.quote(log)}"
                terminalreporter.write_line(f"See what happened in {report.nodeid}: {command}")
