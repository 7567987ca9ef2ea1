"""The tests of a user, which downloads.py runs with the wheel. Some of them go wrong on purpose."""

import subprocess
import time
from pathlib import Path

import pytest
import pytest_rutter


def kubectl(words):
    return subprocess.check_output(["kubectl", *words.split()], text=True)


def test_rollout(rutter_cluster):
    kubectl("create deployment web --image web:1")
    kubectl("rollout status deployment/web --timeout 60s")


def test_nodes_of_the_project(rutter_cluster):
    assert kubectl("get nodes,deployments -o name").split() == ["node/n1", "node/n2"]


@pytest.mark.rutter("--nodes", 3)
def test_nodes_of_the_marker(rutter_cluster):
    assert len(kubectl(f"--kubeconfig {rutter_cluster.kubeconfig} get nodes -o name").split()) == 3


def test_nodes_of_a_cluster_of_ones_own():
    with pytest_rutter.Cluster("--nodes=4"):
        assert len(kubectl("get nodes -o name").split()) == 4


@pytest.mark.rutter("--keep=logs")
def test_keeps_elsewhere(rutter_cluster):
    pytest.fail("on purpose")


def test_fails(rutter_cluster):
    kubectl("create configmap evidence")
    pytest.fail("on purpose")


def test_hangs(rutter_cluster):
    Path("hangs").touch()
    time.sleep(600)
