"""Several authors make random changes. After every few, a random undo or restore runs, and the
controllers settle. Nothing outside the preview may have changed, and all inside it must be as it
was. A repair becomes a part of the history, so later ones take it back too.

With --printed, the repairs are the commands that a recording prints, and a shell runs them.

usage, with kubectl on PATH:
    rutter test run -- python3 generated.py RUTTER [--printed] [--only REPAIR...] SEED...
"""

import argparse
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from random import Random

import oracle
import world
from world import CLAIM, FAMILIES, Request, clusters, family_of, kind_of, namespace_key

# Each user, and a name by which `--by` must find them.
AUTHORS = {
    "ana": "ana",
    "bob": "bob",
    "system:serviceaccount:default:assistant": "service account default/assistant",
}
REPAIRS = ["revision", "revisions", "range", "author", "object", "deletion", "moment"]
REPAIRS_PER_SEED = 7
EXIT_PARTIAL = 6
HISTORY = "/apis/history.rutter.dev/v1"
MARKS = "/api/v1/namespaces/default/configmaps/rutter-marks"


class Story:
    """The history of one seed, in two namespaces of its own."""

    def __init__(self, rutter, api, seed):
        self.rutter, self.api = rutter, api
        self.random = Random(seed)
        self.namespaces = [f"seed-{seed}-{letter}" for letter in "ab"]
        # Most of the harm that an undo can do is to a StatefulSet's claims.
        self.names = [*FAMILIES, *["statefulset/db"] * 6]
        self.history = []
        self.state = self.settle()

    def settle(self):
        return world.settle(self.api, self.namespaces)

    def begin(self):
        for namespace in self.namespaces:
            Request("POST", namespace_key(namespace), {"metadata": {"name": namespace}}).send(
                self.api, None
            )
            for key in [(namespace, name) for name in FAMILIES if "data-db" not in name]:
                if key[1] == "secret/dependent":
                    self.state = self.settle()
                Request("POST", key, world.creation(self.random, self.state, key)).send(
                    self.api, None
                )
        self.state = self.settle()

    def act(self, author, request):
        print(f"{author}: {request}")
        request.send(self.api, author)
        after = self.settle()
        selector = f"since%3D{self.state.revision}"
        written = self.api.send("GET", f"{HISTORY}/changes?fieldSelector={selector}")["items"]
        if written:
            self.add(author, written[-1]["revision"], after, request)

    def add(self, author, revision, after, request=None):
        print(f"  revision {revision}")
        self.history.append(oracle.Action(author, revision, self.state, after, request))
        self.state = after

    def change(self, count):
        wanted = len(self.history) + count
        while len(self.history) < wanted:
            namespace = self.random.choice([*self.namespaces, self.namespaces[0]])
            author = self.random.choice(list(AUTHORS))
            if request := world.random_request(self.random, self.state, namespace, self.names):
                self.act(author, request)
        world.make_noise(self.api, self.random, self.state, self.random.choice(list(AUTHORS)))

    def run(self, *words):
        """Returns the exit code, the results and the error."""
        line = [self.rutter, *map(str, words), "--output", "json"]
        done = subprocess.run(line, capture_output=True, text=True, check=False)
        return done.returncode, list(map(json.loads, done.stdout.splitlines())), done.stderr

    def write(self, words, on_conflicts):
        """Returns the preview and whether it was forced, or None and the error."""
        print(f"rutter {' '.join(map(str, words))}")
        _, previews, error = self.run(*words, "--dry-run")
        is_forced = bool(previews and previews[0]["conflicts"])
        if is_forced:
            print(f"  conflicts: {[one['message'] for one in previews[0]['conflicts']]}")
            on_conflicts(previews[0])
            code, _, _ = self.run(*words, "--yes")
            assert code == 1 and self.settle().objects.keys() == self.state.objects.keys()
            words = [*words, "--force"]
            _, previews, error = self.run(*words, "--dry-run")
        if not previews:
            print(f"  refused: {error.strip()}")
            return None, error

        preview = previews[0]
        print(f"  remarks: {[(one['topic'], one['message']) for one in preview['remarks']]}")
        code, results, error = self.run(*words, "--yes")
        assert code == (EXIT_PARTIAL if preview.get("partial") else 0), f"exit {code}: {error}"
        before, after = self.state, self.settle()
        if revisions := results[0]["revisions"]:
            self.add("administrator", revisions[0], after)
        oracle.check_preview(preview, before, after)
        return preview, is_forced

    def undo(self, words, is_selected):
        undo = oracle.Undo(list(self.history), is_selected)
        if not undo.targets:
            return False
        before = self.state
        preview, outcome = self.write(["undo", *words], undo.check_conflicts)
        if not preview:
            assert undo.is_contested(), f"nobody has come between: {outcome}"
            return False
        assert not outcome or "--by" not in words, "the undo of an author keeps the others' work"
        undo.check(preview, before, self.state, is_forced=outcome)
        return True

    def restore(self, key, flags, keys, earlier):
        place = ["-n", key[0]] if key[0] else []
        if self.random.random() < 0.3:
            flags = [*flags, "--in-parts"]
        before = self.state
        words = ["restore", *place, key[1], "--into-new-namespace", *flags]
        preview, outcome = self.write(words, lambda _: None)
        assert preview, outcome

        # Only a claim whose name another one has taken may stay as it is, and the preview says so.
        def is_excused(key):
            is_replaced = key in before.objects and before.uid(key) != earlier.uid(key)
            return is_replaced and oracle.names_claim(preview, "lost", key)

        oracle.check_as_before([key for key in keys if not is_excused(key)], earlier, self.state)
        return True

    def recent(self):
        return self.random.choice(self.history[-5:])

    def repair_revision(self):
        chosen = self.recent()
        return self.undo([chosen.revision], lambda action, _: action is chosen)

    def repair_revisions(self):
        revisions = {self.recent().revision for _ in range(4)}
        return self.undo(sorted(revisions), lambda action, _: action.revision in revisions)

    def repair_range(self):
        first, last = sorted(
            [self.recent().revision, self.random.choice(self.history[-2:]).revision]
        )
        end = next(action.after.revision for action in self.history if action.revision == last)
        namespace = self.random.choice([None, *self.namespaces])
        words = [f"{first}..{end}", *(["-n", namespace] if namespace else ["-A"])]
        if namespace and any(
            "namespace" in one for action in self.since(first) for one in action.families()
        ):
            return False

        def is_selected(action, place):
            return first <= action.revision <= last and namespace in (None, place)

        return self.undo(words, is_selected)

    def since(self, revision):
        return [action for action in self.history if action.revision >= revision]

    def repair_author(self):
        first = self.random.choice(self.history[-9:])
        if first.author not in AUTHORS:
            return False
        words = ["--by", AUTHORS[first.author], "--since", first.revision - 1, "-A"]
        own = {one.revision for one in self.since(first.revision) if one.author == first.author}
        return self.undo(words, lambda action, _: action.revision in own)

    def repair_object(self):
        chosen = self.recent()
        later = self.since(chosen.revision + 1)
        if not chosen.request or any(one.families() & chosen.families() for one in later):
            return False
        namespace, name = chosen.request.key
        return self.undo([name, "-n", namespace or "default"], lambda action, _: action is chosen)

    def repair_deletion(self):
        chosen = self.recent()
        if not chosen.request or chosen.request.method != "DELETE":
            return False
        if any(one.families() & chosen.families() for one in self.since(chosen.revision + 1)):
            return False
        return self.restore(chosen.request.key, [], chosen.changed_keys(), chosen.before)

    def repair_moment(self):
        chosen = self.recent()
        earlier = chosen.before
        keys = sorted(key for key in chosen.changed_keys() if key in earlier.objects)
        if not keys:
            return False
        key = self.random.choice(keys)
        namespace = family_of(key)[0]
        has_owner = kind_of(key) == CLAIM or key[1] == "secret/dependent"
        is_whole = has_owner or not key[0] or namespace_key(namespace) not in self.state.objects
        keys = [key]
        if is_whole or self.random.random() < 0.5:
            key = namespace_key(namespace)
            keys = [
                one for one in earlier.objects if family_of(one) and family_of(one)[0] == namespace
            ]
        return self.restore(key, ["--at", earlier.revision], keys, earlier)

    def repair(self, repairs):
        """Changes the cluster until the least used of `repairs` applies."""
        self.change(self.random.randint(2, 4))
        while True:
            for name in sorted(repairs, key=repairs.get):
                if getattr(self, f"repair_{name}")():
                    repairs[name] += 1
                    return
            self.change(1)

    def end(self):
        for namespace in self.namespaces:
            if namespace_key(namespace) in self.state.objects:
                Request("DELETE", namespace_key(namespace)).send(self.api, None)
        self.settle()


class PrintedStory(Story):
    """Repairs the cluster as that of a recording, which has no Secrets and no authors."""

    def __init__(self, rutter, api, seed, home):
        super().__init__(rutter, api, seed)
        self.home = home
        self.names = [name for name in self.names if not name.startswith("secret/")]
        self.recording = ["--dir", home / "recording"]

    def recorded_revision(self):
        """Waits until the recording has all changes. Each resource has its own watch, so the
        first mark may overtake another change."""
        for _ in range(2):
            mark = world.fresh_text("mark")
            self.api.send("PATCH", MARKS, {"data": {"recorded": mark}})

            def newest(mark=mark):
                words = ["log", *self.recording, "-n", "default", "configmap/rutter-marks"]
                changes = self.run(*words, "--limit", 1)[1]
                return changes and mark in changes[0]["summary"] and changes[0]["revision"]

            revision = clusters.eventually("the mark", newest, world.PATIENCE_SECONDS)
        self.state = self.settle()
        return revision

    def repair(self, repairs):
        first = self.recorded_revision()
        earlier = self.state
        self.history = []
        self.change(self.random.randint(1, 3))
        self.recorded_revision()
        words = ["undo", *self.recording, *self.revisions_of_authors(first), "--force", "--print"]
        _, previews, error = self.run(*words)
        assert previews, error
        preview = previews[0]
        print(f"  remarks: {[(one['topic'], one['message']) for one in preview['remarks']]}")
        line = [self.rutter, *map(str, words)]
        script = subprocess.run(line, capture_output=True, text=True, check=False).stdout

        undone = list(self.history)
        name = min(repairs, key=repairs.get)
        interference = self.interfere(preview) if name == "contested" else None
        before = self.state
        code, kubectl_codes = self.paste(script)
        self.state = self.settle()
        if interference:
            key = interference.request.key
            written = (
                oracle.fields(before, key).items() - oracle.fields(interference.before, key).items()
            )
            is_same = before.uid(key) == self.state.uid(key)
            assert is_same and written <= oracle.fields(self.state, key).items(), f"{key} is lost"
            failures = [at for at, own in enumerate(kubectl_codes) if own != 0]
            assert not failures or code != 0 and 0 not in kubectl_codes[failures[0] :], "it went on"
            repairs["contested"] += 1
            return

        assert code == 0, script
        oracle.check_preview(preview, before, self.state)
        lost = " ".join(one["message"] for one in preview["remarks"] if one["topic"] == "lost")
        for key in {key for action in undone for key in action.changed_keys()}:
            is_left_over = "data-db" in key[1] and key not in earlier.objects
            # A recording lacks a Secret's values, and a script cannot replace a claim in use.
            is_named_as_lost = kind_of(key) in ("secret", CLAIM) and key[1] in lost
            if not is_left_over and not is_named_as_lost:
                oracle.check_as_before([key], earlier, self.state)
        repairs["undisturbed"] += 1

    def revisions_of_authors(self, since):
        """Rutter's controllers leave no field managers, so a recording takes their claims and
        volumes for the work of clients. Kubernetes' controllers do leave them."""
        keys = {action.request.key for action in self.history}
        changes = self.run("log", *self.recording, "-A", "--since", since)[1]
        return [
            one["revision"] for one in changes if (one.get("namespace", ""), one["object"]) in keys
        ]

    def interfere(self, preview):
        """Lets a colleague write an object that the script is about to write."""
        keys = [(one.get("namespace", ""), one["object"]) for one in preview["objects"]]
        keys = [
            key for key in keys if key[1] in FAMILIES and kind_of(key) not in (CLAIM, "service")
        ]
        keys = [key for key in keys if namespace_key(key[0]) in self.state.objects]
        if not keys:
            return None
        key = self.random.choice(keys)
        if key in self.state.objects and self.random.random() < 0.5:
            mine = {"x": world.fresh_text("label"), "y": world.fresh_text("label")}
            self.act("colleague", Request("PATCH", key, {"metadata": {"labels": mine}}))
            return self.history[-1]
        if key in self.state.objects:
            self.act("colleague", Request("DELETE", key))
        self.act("colleague", Request("POST", key, world.creation(self.random, self.state, key)))
        return self.history[-1]

    def paste(self, script):
        """Returns the exit codes of the shell, and of each kubectl that it has run."""
        codes = self.home / "codes"
        codes.write_text("")
        wrapper = self.home / "kubectl"
        run = f"'{shutil.which('kubectl')}' --cache-dir='{self.home}/cache' \"$@\""
        wrapper.write_text(f"#!/bin/sh\n{run}\ncode=$?\necho $code >>'{codes}'\nexit $code\n")
        wrapper.chmod(0o755)
        environment = {**os.environ, "PATH": f"{self.home}:{os.environ['PATH']}"}
        shell = subprocess.run(["sh"], input=script, text=True, env=environment, check=False)
        return shell.returncode, list(map(int, codes.read_text().split()))


def tell(stories, repairs, count):
    for story in stories:
        print(f"--- {story.namespaces[0]}")
        story.begin()
        for _ in range(count):
            story.repair(repairs)
        story.end()
    print(dict(repairs))
    assert all(repairs.values()), "these seeds leave out a kind of repair"


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("rutter")
    parser.add_argument("seeds", type=int, nargs="+")
    parser.add_argument("--printed", action="store_true")
    parser.add_argument("--only", nargs="+", choices=REPAIRS, default=REPAIRS)
    flags = parser.parse_args()
    api = world.Api()
    if not flags.printed:
        stories = (Story(flags.rutter, api, seed) for seed in flags.seeds)
        return tell(stories, dict.fromkeys(flags.only, 0), REPAIRS_PER_SEED)

    api.send("POST", MARKS.rpartition("/")[0], {"metadata": {"name": "rutter-marks"}})
    with tempfile.TemporaryDirectory() as directory:
        home = Path(directory)
        record = [flags.rutter, "record", "--to", home / "recording"]
        with clusters.Process(record, ready=""):
            stories = (PrintedStory(flags.rutter, api, seed, home) for seed in flags.seeds)
            return tell(stories, {"undisturbed": 0, "contested": 0}, count=4)


if __name__ == "__main__":
    main()
