"""pasted_commands.py RUTTER: records a hostile cluster, collects the commands that Rutter prints
about it, and runs each in sh, bash and zsh: as a file, and typed into a terminal.

`kubectl` and `rutter` are scripts there that save their arguments. Each hostile text must arrive
whole within one argument, no flag may be added, and the program `evil` must never run."""

import contextlib
import json
import os
import pty
import re
import select
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import unquote

import hostile_cluster

ROOT = Path(__file__).resolve().parents[3]
RUTTER = os.path.abspath(sys.argv[1])
# Each text has the word `evil`, so that a piece of one is recognised in an argument.
TEXTS = {
    "substitutions": "$(evil)`evil`${IFS}evil",
    "quotes": "evil';evil;\"&evil;\\'|evil #",
    "history and globs": "!evil !! * {evil,evil} ~",
    "a program's path": "=evil",
    "a flag": "--server=evil",
    "editing keys": "evil\t\x15evil\r\x03\x1b\x7f\nEOF\nevil",
    "other letters": "evil\u00a3evil\u0088\u202e\U0001f600",
}
# The flags that Rutter itself writes.
FLAGS = (
    "-A -c -f - -n -p --at --context --dir --force --kubeconfig --patch-file --previous --print "
    "--replicas=1 --type --type=merge --types=Warning --operation --dry-run --raw"
).split()
# The test must see each of these commands, or its cluster no longer has the problem for it.
EXPECTED = (
    "kubectl create,kubectl delete,kubectl describe,kubectl edit,kubectl logs,kubectl patch,"
    "kubectl rollout,kubectl taint,rutter log,rutter restore,rutter undo,rutter why"
).split(",")
SHELLS = {
    "sh, as a file": ["sh", "script"],
    "interactive sh": ["sh", "-i"],
    "interactive bash": ["bash", "--norc", "--noprofile", "-i"],
    "interactive zsh": ["zsh", "-f", "-i"],
}
# A shell waits so long only for a closing quote.
SHELL_SECONDS = 20
# Saves a call as its words and its input, each followed by a NUL, and then the byte 1.
FAKE = """#!/bin/sh
case "$*" in *' -f -' | */dev/stdin) input=$(cat) ;; esac
printf '%s\\0' "${0##*/}" "$@" "$input" "$(printf '\\1')" >>"$HOME/calls"
"""


def install_fakes(directory):
    for name, script in [("kubectl", FAKE), ("rutter", FAKE), ("evil", "#!/bin/sh\n: >~/ran\n")]:
        (directory / name).write_text(script)
        (directory / name).chmod(0o755)


def type_into_terminal(line, script, **options):
    """Runs an interactive shell, and types `script` as a terminal without bracketed paste does."""
    terminal, device = pty.openpty()
    streams = {"stdin": device, "stdout": device, "stderr": device}
    shell = subprocess.Popen(["setsid", "--ctty", *line], **streams, **options)
    os.close(device)
    os.set_blocking(terminal, False)
    keys = f"{script}\nexit\n".encode()
    deadline = time.monotonic() + SHELL_SECONDS
    # Reading fails when the shell has ended.
    with contextlib.suppress(OSError):
        while time.monotonic() < deadline:
            readable, writable, _ = select.select([terminal], [terminal] if keys else [], [], 1)
            if readable:
                os.read(terminal, 65536)
            if writable:
                with contextlib.suppress(BlockingIOError):
                    keys = keys[os.write(terminal, keys[:256]) :]
    shell.kill()
    shell.wait()
    os.close(terminal)


def run_in(shell, script, fakes):
    """Returns the calls of the fake programs as (words, input), and whether `evil` ran."""
    with tempfile.TemporaryDirectory() as directory:
        home = Path(directory)
        (home / "script").write_text(script)
        (home / "calls").touch()
        path = f"{fakes}:{os.environ['PATH']}"
        options = {"cwd": home, "env": {"HOME": home, "PATH": path, "TERM": "xterm", "LC_ALL": "C"}}
        if "-i" in SHELLS[shell]:
            type_into_terminal(SHELLS[shell], script, **options)
        else:
            subprocess.run(SHELLS[shell], input=b"", capture_output=True, **options)
        records = (home / "calls").read_bytes().decode(errors="replace").split("\0\1\0")[:-1]
        calls = [record.split("\0") for record in records]
        return [(call[:-1], call[-1]) for call in calls], (home / "ran").exists()


def strings(value):
    """Yields the keys and the strings of a JSON value."""
    if isinstance(value, dict):
        value = [*value, *value.values()]
    if isinstance(value, list):
        for inner in value:
            yield from strings(inner)
    elif isinstance(value, str):
        yield value


def faults_of_call(words, given, text):
    """Yields what is wrong with the arguments and the input of one call."""
    for word in words[1:]:
        if word.startswith("-") and word not in FLAGS:
            yield f"it has the flag {word!r}"
        elif word.startswith("{") and words[words.index(word) - 1] == "-p":
            given = word
        elif words[words.index(word) - 1] == "--raw":
            if not re.fullmatch(r"[\w./:%-]+", word) or unquote(word.rsplit("/", 1)[1]) != text:
                yield f"it has the path {word!r}"
        elif re.search(r"evil|[^\w./:=-]", word.replace(text, "").replace(f"%2D{text[1:]}", "")):
            yield f"it has the argument {word!r}"
    try:
        pieces = [string.replace(text, "") for string in strings(json.loads(given or "null"))]
    except ValueError:
        yield "its input is not JSON"
        return
    # The paths of a JSON patch have escapes of their own.
    if any("evil" in piece and not piece.startswith("/") for piece in pieces):
        yield "its input has a changed text"


def faults_of_script(script, text, fakes, seen):
    """Yields what goes wrong in each shell. `seen` collects the programs with their verbs."""
    has_command = re.search(r"^[^#:\n]", script, re.MULTILINE)
    for shell in SHELLS:
        calls, ran = run_in(shell, script, fakes)
        faults = ["THE HOSTILE PROGRAM RAN"] if ran else []
        if has_command and not calls:
            faults.append("no program was called")
        for words, given in calls:
            faults += faults_of_call(words, given, text)
            seen.update(f"{words[0]} {word}" for word in words[1:])
        if faults:
            yield f"{shell}: {faults[0]}: {ascii(script[:200])}"


def rutter(home, *words):
    """Returns all that the command prints, as a terminal shows it."""
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run([RUTTER, *words], cwd=home, env={"HOME": home}, **streams)
    return done.stdout.decode()


def record(home, text):
    """Records the namespace `shop`, and one that has the text as its name, before and after."""
    server = hostile_cluster.start()
    cluster = {"server": f"http://127.0.0.1:{server.server_port}"}
    config = {"current-context": text, "clusters": [{"name": "c", "cluster": cluster}]}
    config["contexts"] = [{"name": text, "context": {"cluster": "c", "user": "u"}}]
    config["users"] = [{"name": "u", "user": {"token": "t"}}]
    # YAML has other escapes than JSON.
    document = json.dumps(config, ensure_ascii=False)
    document = re.sub("[^ -~]", lambda letter: f"\\U{ord(letter[0]):08x}", document)
    Path(home, "source").write_text(document)
    for version, state in enumerate([hostile_cluster.healthy, hostile_cluster.broken], 1):
        others = [one for one in state(text, text) if one["kind"] in ("Namespace", "Pod", "Job")]
        server.objects = state("shop", text) + hostile_cluster.always_broken("shop", text) + others
        server.version = str(version)
        printed = rutter(home, "record", "--once", "--kubeconfig=source", "--to=recording")
        assert "Read it with" in printed, printed
    server.shutdown()


def commands_in(printed):
    """The commands of an answer: between backticks, or from their start to the end of the line."""
    inline = re.findall(r"`((?:rutter|kubectl) [^`]*)`", printed)
    return inline + re.findall(r"(?:^ +|this: )((?:rutter|kubectl) .*)", printed, re.MULTILINE)


def printed_commands(home, text):
    """Asks about each object, and returns the scripts and commands in the answers."""
    place = ["--dir=recording", "-n", "shop"]
    found = commands_in(rutter(home, "why", "--dir=recording", "-A"))
    found += commands_in(rutter(home, "forecast", "drain", "--dir=recording", "--", text))
    questions = [["why", f"{kind}/{text}2"] for kind in ("node", "pod", "service")]
    questions.append(["why", f"node/{text}3"])
    for kind in ("node", "pod", "service", "deployment", "job", "pvc", "role", "widget"):
        questions.append(["why", f"{kind}/{text}"])
    questions.append(["blame", f"job/{text}", "--at=2"])
    for question in questions:
        found += commands_in(rutter(home, *question, *place))
    # The undo of the widget fails, because it is being deleted. Its error must be harmless too, and
    # so must a command that an error suggests, and an error about the command line.
    repairs = [
        ["undo", f"{kind}/{text}"] for kind in ("configmap", "role", "job", "node", "widget")
    ]
    repairs += [["restore", f"{kind}/{text}", "--at=2"] for kind in ("job", "role", "widget")]
    repairs.append(["undo", "role/a", f"--timeout={text}"])
    for repair in repairs:
        script = rutter(home, *repair, "--print", *place)
        found += [script, *commands_in(script)]
    return dict.fromkeys(found)


def check_text(name, fakes, seen):
    with tempfile.TemporaryDirectory() as home:
        record(home, TEXTS[name])
        scripts = printed_commands(home, TEXTS[name])
    print(f"{name}: {len(scripts)} commands and scripts")
    faults = (faults_of_script(script, TEXTS[name], fakes, seen) for script in scripts)
    return [f"{name}: {fault}" for some in faults for fault in some]


def check_table(fakes):
    """The words that Rutter and its console are tested to write must mean their texts."""
    rows = json.loads((ROOT / "tools/testing/shell-words.json").read_text())
    script = "".join(f"kubectl {row['word']}\n" for row in rows)
    expected = [(["kubectl", row.get("argument", row["text"])], "") for row in rows]
    results = {shell: run_in(shell, script, fakes) for shell in SHELLS}
    return [f"{shell}: {got}" for shell, got in results.items() if got != (expected, False)]


def main():
    seen = set()
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor(3) as pool:
        fakes = Path(directory)
        install_fakes(fakes)
        faults = check_table(fakes)
        for some in pool.map(lambda name: check_text(name, fakes, seen), TEXTS):
            faults += some
    faults += [f"no answer has `{command}`" for command in EXPECTED if command not in seen]
    if faults:
        sys.exit("\n".join([*faults, f"{len(faults)} faults"]))


if __name__ == "__main__":
    main()
