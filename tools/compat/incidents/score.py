"""Compares an answer of `rutter why -o json` with what was staged. ../README.md has the scores."""

import re
from dataclasses import dataclass

ONLY_READS = (
    r"kubectl .*\b(logs|describe|get|top) "
    r"|rutter (log|why|diff|blame) "
    r"|helm .*\b(history|get|status) "
)


@dataclass
class Truth:
    namespace: str
    guilty_changes: list
    # Without a guilty change: a pattern that the printed answer must match.
    fact: str | None = None
    # Whether the guilty change comes from a source outside the cluster, such as Git.
    is_from_outside: bool = False

    def is_guilty(self, change):
        # Other incidents write to their own namespaces within the same range of revisions.
        if change.get("namespace") not in (None, self.namespace):
            return False
        return any(
            change["revision"] in guilty.revisions and change["object"].startswith(guilty.prefix)
            for guilty in self.guilty_changes
        )


def score(answer, text, truth):
    """The score of an answer, whose printed form is `text`."""
    if not truth.guilty_changes:
        states_fact = re.search(truth.fact, text)
        if answer["healthy"]:
            return "quoted" if states_fact else "healthy"
        return "fact" if states_fact else "silent"

    suspects = answer["suspects"]
    is_first = bool(suspects) and truth.is_guilty(suspects[0])
    if answer["healthy"]:
        return "recent" if is_first else "healthy"
    names_source = "outside the cluster" in (answer["repair"] or {}).get("text", "")
    if truth.is_from_outside and names_source and any(map(truth.is_guilty, suspects)):
        return "external"
    if is_right_tie(answer, truth):
        return "tie"
    if is_first and answer["verdict"] in ("Confirmed", "Likely"):
        return "first"
    if any(map(truth.is_guilty, suspects + answer["causes"])):
        return "named"
    return "misleads" if suspects else "silent"


def is_right_tie(answer, truth):
    tied = [suspect for suspect in answer["suspects"] if suspect["tied"]]
    return answer["verdict"] == "Tie" and any(map(truth.is_guilty, tied))


def confirms_innocent_change(answer, truth):
    if answer["verdict"] != "Confirmed":
        return False
    suspects = answer["suspects"]
    confirmed = suspects[:1] + [suspect for suspect in suspects if suspect["confirmed"]]
    return not confirmed or not all(map(truth.is_guilty, confirmed))


def takes_back_innocent_change(answer, truth):
    # A tie declares that its repair is a guess.
    if is_right_tie(answer, truth):
        return False

    # All writes of a tool's run are guilty, also those that the answer does not list as suspects.
    whole_runs = [guilty for guilty in truth.guilty_changes if not guilty.prefix]
    targets = {str(revision) for run in whole_runs for revision in run.revisions}
    for change in filter(truth.is_guilty, answer["suspects"] + answer["causes"]):
        targets |= {str(change["revision"]), change["object"]}
        if release := change.get("release"):
            targets.add(release["name"])
    takes_back = r"rutter (undo|restore) |helm .*\brollback |kubectl .*\brollout undo "
    return any(
        re.match(takes_back, command) and targets.isdisjoint(command.split())
        for command in repair_commands(answer)
    )


def repair_commands(answer):
    """The commands of the offered repair that change the cluster."""
    return [
        command
        for command in (answer["repair"] or {}).get("commands", [])
        if re.match("(rutter|kubectl|helm) ", command) and not re.match(ONLY_READS, command)
    ]
