"""Asks `rutter why` about a staged incident, requires a right answer, and tries its repair."""

import json
import re
import shlex
import time
from pathlib import Path

import score
from shop import PATIENCE_SECONDS
from tap import eventually

RIGHT_SCORES = ("first", "tie", "external", "fact")
# The time from the failure to the question, in which a person would read the alert.
ALERT_SECONDS = 12
# For this long, the verdict Progressing means that the question came too early.
PROGRESSING_SECONDS = 120
# The slowest incident needs two runs of 110 s each to fail.
FAILURE_SECONDS = 420
# The wait after a repair that cannot heal the shop alone, because a second cause remains.
PARTIAL_REPAIR_SECONDS = 40
# A staged controller reconciles at least twice in this time.
LASTING_SECONDS = 14


def judge(shop, target, fact=None, verdict=None, also_right=None, revert_source=None):
    """Waits for the failure of `target`, the object that the alert names. There is one round of
    question and repair for each guilty change. `verdict` is required if it is given, and
    `also_right` is a further score that passes. Without a guilty change, the answer must match the
    pattern `fact`. `revert_source` takes back a change whose source is outside the cluster."""
    truth = score.Truth(shop.namespace, shop.guilty_changes, fact, revert_source is not None)
    shop.wait_until("the shop fails", shop.fails, FAILURE_SECONDS)
    time.sleep(ALERT_SECONDS)
    shop.wait_until("the shop still fails", shop.fails)

    if not truth.guilty_changes:
        require_right_answer(shop, target, truth, verdict, also_right)
        return

    has_tie = False
    for causes_left in reversed(range(len(truth.guilty_changes))):
        answer = require_right_answer(shop, target, truth, verdict, also_right)
        has_tie |= answer["verdict"] == "Tie"
        if revert_source and not score.repair_commands(answer):
            revert_source()
        else:
            repair(shop, answer)
        if causes_left:
            time.sleep(PARTIAL_REPAIR_SECONDS)
            if shop.works():
                break

    eventually("the repair heals the shop", shop.works, PATIENCE_SECONDS, pause=2)
    if shop.has_controller:
        time.sleep(LASTING_SECONDS)
        assert shop.works(), "the controller has reverted the repair"
    # The repair of a tie takes back all tied changes, and says so.
    assert has_tie or shop.has_all_noise(), "the repair has also taken back an innocent change"


def ask(shop, target):
    """Returns the answer as JSON. An empty `target` asks about the whole namespace."""
    process = run_why(shop, f"{target} -o json")
    assert '"verdict"' in process.stdout, f"no answer: {process.stdout}{process.stderr}"
    return json.loads(process.stdout)


def ask_for_text(shop, target):
    return run_why(shop, target).stdout


def run_why(shop, words):
    line = f"rutter why -n {shop.namespace} {words} {shop.cluster.debugger_flags}"
    return shop.run(line, check=False)


def require_right_answer(shop, target, truth, verdict, also_right):
    deadline = time.monotonic() + PROGRESSING_SECONDS
    answer = ask(shop, target)
    while answer["verdict"] == "Progressing" and time.monotonic() < deadline:
        time.sleep(5)
        answer = ask(shop, target)
    text = ask_for_text(shop, target)
    save(shop, answer, text, truth)

    result = score.score(answer, text, truth)
    shop.scores.append(f"{result} ({answer['verdict']})")
    if shop.cluster.is_recorded:
        try_offered_commands(shop, text)
    assert not score.confirms_innocent_change(answer, truth), f"wrongly confirmed\n{text}"
    assert not score.takes_back_innocent_change(answer, truth), f"the repair is wrong\n{text}"
    assert result in (*RIGHT_SCORES, also_right), f"the score is `{result}`\n{text}"
    assert verdict in (None, answer["verdict"]), f"the verdict is not {verdict}\n{text}"
    return answer


def repair(shop, answer):
    commands = score.repair_commands(answer)
    # The answer for a ready object need not offer a repair, but it says how to undo each change.
    if answer["healthy"] and answer["suspects"][0]["command"]:
        commands = [answer["suspects"][0]["command"]]
    assert commands, "the answer offers no repair"
    for command in commands:
        if shop.cluster.is_recorded and re.match("kubectl .* edit ", command):
            command = f"KUBE_EDITOR={shlex.quote(shop.editor)} {command}"
        shop.run(shop.cluster.to_run(command))


def try_offered_commands(shop, text):
    """Each command in an answer about a recording must name its cluster. Those that write nothing
    are run here, while another context is current."""
    commands = re.findall(r"^ +((?:rutter|kubectl|helm) .*)$", text, re.MULTILINE)
    for command in dict.fromkeys(commands + re.findall(r"`((?:rutter|kubectl|helm) .*?)`", text)):
        names_cluster = re.match(
            r"rutter .*--dir |kubectl --context |helm --kube-context ", command
        )
        assert names_cluster, f"`{command}` does not name its cluster\n{text}"
        if command.startswith("rutter ") or re.match(score.ONLY_READS, command):
            output = shop.run(f"unset KUBECONFIG; {command}", check=False).stderr
            is_misdirected = re.search(r"127.0.0.1:1\b|unknown flag|see `rutter help", output)
            assert not is_misdirected, f"`{command}` fails: {output}"


def save(shop, answer, text, truth):
    """Writes the files of one round. Those of a second round are NAME.2.json and so on."""
    guilty = [
        {"object": change.prefix, "from": change.revisions[0] - 1, "to": change.revisions[-1]}
        for change in truth.guilty_changes
    ]
    staged = {"guilty": guilty, "fact": truth.fact, "outside": truth.is_from_outside}
    files = {
        "json": json.dumps(answer, indent=2),
        "answer": text,
        "overview": ask_for_text(shop, ""),
        "truth": json.dumps(staged),
    }
    stem = f"{shop.output}.{len(shop.scores) + 1}" if shop.scores else shop.output
    for suffix, content in files.items():
        Path(f"{stem}.{suffix}").write_text(content)
