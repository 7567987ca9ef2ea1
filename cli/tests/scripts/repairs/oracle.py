"""Judges a repair by the states before and after each action. It shares nothing with the planner,
and reads the preview only as the claim that is tested."""

import copy
import fnmatch
from dataclasses import dataclass

from world import CLAIM, FAMILIES, Request, State, family_of, kind_of, name_of

# The server counts or chooses these anew for an object that comes back.
SERVER_METADATA = ["uid", "resourceVersion", "generation", "creationTimestamp", "managedFields"]


@dataclass
class Action:
    """A client's write, with all that the controllers have made of it."""

    author: str
    revision: int
    before: State
    after: State
    # None for a repair.
    request: Request | None

    def changed_keys(self):
        keys = self.before.objects.keys() | self.after.objects.keys()
        return {key for key in keys if family_of(key) and self.has_changed(key)}

    def has_changed(self, key):
        before, after = self.before, self.after
        return before.uid(key) != after.uid(key) or fields(before, key) != fields(after, key)

    def families(self):
        """Whether any object can exist depends on its namespace."""
        families = set()
        for key in self.changed_keys():
            families.add(family_of(key))
            if kind_of(key) == "namespace" and self.before.uid(key) != self.after.uid(key):
                families |= {(name_of(key), family) for family in FAMILIES.values()}
        return families


def fields(state, key):
    """The fields that must be as they were. A missing object has none."""
    if not (value := state.objects.get(key)):
        return {}
    metadata, spec = value["metadata"], value.get("spec", {})
    found = {"exists": True}
    found |= {f"label {name}": text for name, text in metadata.get("labels", {}).items()}
    found |= {f"data {name}": text for name, text in value.get("data", {}).items()}
    found |= spec.get("persistentVolumeClaimRetentionPolicy", {})
    found |= {name: spec[name] for name in ("replicas", "volumeName", "ports") if name in spec}
    if kind_of(key) == "secret":
        found["owners"] = [owner["name"] for owner in metadata.get("ownerReferences", [])]
    return found


def content(state, key):
    value = copy.deepcopy(state.objects[key])
    value.pop("status", None)
    for name in SERVER_METADATA:
        value["metadata"].pop(name, None)
    return value


def check_preview(preview, before, after):
    """The preview lists each object that was created, changed or deleted, and no other."""
    listed = [
        (one.get("namespace", ""), one["object"], one["action"])
        for one in preview["objects"] + preview.get("effects", [])
    ]
    done = set()
    for key in before.objects.keys() | after.objects.keys():
        if before.uid(key) != after.uid(key):
            done |= {(*key, "delete")} if key in before.objects else set()
            done |= {(*key, "create")} if key in after.objects else set()
        elif content(before, key) != content(after, key):
            done.add((*key, "update"))

    def agree(line, change):
        return line[::2] == change[::2] and fnmatch.fnmatchcase(change[1], line[1])

    unlisted = [change for change in done if not any(agree(line, change) for line in listed)]
    assert not unlisted, f"the preview lacks {sorted(unlisted)}"
    # An update may change only the managers of fields.
    promised = [
        line for line in listed if line[2] != "update" and not line[1].startswith("endpoints/")
    ]
    untrue = [line for line in promised if not any(agree(line, change) for change in done)]
    assert not untrue, f"this has not happened: {untrue}"


def check_as_before(keys, earlier, after):
    for key in keys:
        wanted, found = fields(earlier, key), fields(after, key)
        assert found == wanted, f"{key} is {found}, but at {earlier.revision} it was {wanted}"


def names_claim(preview, topic, key):
    remarks = [one["message"] for one in preview["remarks"] if one["topic"] == topic]
    return any(f"{CLAIM}/" in text and key[1] in text for text in remarks)


class Undo:
    """`is_selected` says whether the undo takes back what an action did in a namespace."""

    def __init__(self, history, is_selected):
        self.history = history
        self.is_selected = is_selected
        # By family: the state that it must have again, or None if others have changed it since.
        self.targets = {}
        for action in history:
            for family in action.families():
                if is_selected(action, family[0]):
                    self.targets.setdefault(family, action.before)
                elif family in self.targets:
                    self.targets[family] = None

    def is_contested(self):
        return None in self.targets.values()

    def check_conflicts(self, preview):
        """If nobody has come between, only the loss of a claim's data needs consent."""
        others = [one for one in preview["conflicts"] if CLAIM not in one["message"]]
        assert self.is_contested() or not others, f"nobody has come between: {others}"

    def check(self, preview, before, after, is_forced):
        for key in filter(family_of, before.objects.keys() | after.objects.keys() | self.keys()):
            family = family_of(key)
            if family not in self.targets:
                check_as_before([key], before, after)
            elif target := self.targets[family]:
                self.check_uncontested(preview, key, target, before, after)
            elif not is_forced:
                self.check_contested(preview, key, before, after)

    def keys(self):
        return {key for action in self.history for key in action.changed_keys()}

    def check_uncontested(self, preview, key, target, before, after):
        family = family_of(key)
        claims = [claim for claim in before.of_kind(CLAIM) if key[0] == claim[0]]
        if family[1] in ("db", "namespace") and any(
            names_claim(preview, "kept", one) for one in claims
        ):
            return
        # A StatefulSet retains claims that its undone scaling has made, and no data is destroyed.
        is_left_over = family[1] == "db" and kind_of(key) == CLAIM and key not in target.objects
        if not is_left_over:
            check_as_before([key], target, after)

    def check_contested(self, preview, key, before, after):
        """Each field keeps what somebody else wrote last, or loses what was selected after that."""
        if kind_of(key) == CLAIM and key not in before.objects:
            return
        namespace = family_of(key)[0]
        now, result = fields(before, key), fields(after, key)
        for name in now.keys() | result.keys():
            wanted, oldest, is_restored = now.get(name), None, False
            for action in reversed(self.history):
                old, new = (fields(state, key).get(name) for state in (action.before, action.after))
                if old != new and not self.is_selected(action, namespace):
                    # A repair has not chosen the value: it has brought back an earlier one.
                    is_restored = not action.request
                    break
                if old != new:
                    wanted, oldest = old, action

            has_stayed = oldest and oldest.before.uid(key) == before.uid(key) == after.uid(key)
            is_kept = any(one["topic"] == "kept" for one in preview["remarks"])
            is_decided = not oldest or has_stayed and not (is_kept and family_of(key)[1] == "db")
            found = result.get(name)
            is_open = is_restored or not is_decided
            assert is_open or found == wanted, f"{name} of {key} is {found}, not {wanted}"
