"""The list of all incidents, which the modules of cases/ fill."""

import importlib
import os
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

INCIDENTS = {}


@dataclass
class Incident:
    name: str
    stage: Callable
    # Its usual duration. The longest incidents start first.
    minutes: int
    # Whether it would disturb all other incidents, and therefore needs a cluster of its own.
    is_alone: bool
    # Whether it needs the real Kubernetes of `recorded.py`.
    needs_kubernetes: bool


def incident(minutes=1, is_alone=False, needs_kubernetes=False):
    """Adds a function that takes a Shop. The incident has the function's name, with hyphens."""

    def add(stage):
        name = stage.__name__.replace("_", "-")
        INCIDENTS[name] = Incident(name, stage, minutes, is_alone, needs_kubernetes)
        return stage

    return add


def selected(has_kubernetes):
    """The incidents that the variable INCIDENTS names, or else all, with the longest first."""
    for module in sorted(Path(__file__).with_name("cases").glob("[a-z]*.py")):
        importlib.import_module(f"cases.{module.stem}")
    usual = [name for name, it in INCIDENTS.items() if has_kubernetes or not it.needs_kubernetes]
    names = os.environ.get("INCIDENTS", "").split() or usual
    if unknown := set(names) - set(INCIDENTS):
        sys.exit(f"no incident {', '.join(sorted(unknown))}: choose from {', '.join(INCIDENTS)}")
    return sorted((INCIDENTS[name] for name in names), key=lambda incident: -incident.minutes)
