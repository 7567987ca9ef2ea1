#!/usr/bin/env python3
"""Measures how much CPU time the simulator needs to find each injected bug, without a scenario or
a hint. Writes a table and a plot. After an interruption, the same command measures only the rest.
docs/internals/simulation.md explains the score."""

import argparse
import concurrent.futures
import hashlib
import json
import math
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

import chart

ROOT = Path(__file__).resolve().parents[2]
RECORDED_TABLE = ROOT / "simulation/score.tsv"
COLUMNS = ["bug", "search", "seconds", "runs", "invariant", "technique", "missed", "setup"]
METHOD = (
    "`make simulate-score` writes this file. Each row has the CPU seconds until one injected bug "
    "violated an invariant, or else the reason why it was missed. The search `seeds` runs "
    "independent seeds without rare branches, and `guided` starts from a corpus that was made "
    "without a bug. Neither gets a scenario or a hint. A violation counts only if the same "
    "scenario passes without the bug. A bug without a row has not been measured."
)
SEARCHES = {"seeds": "independent seeds", "guided": "guided search"}
COLOURS = {"seeds": "#cc6d1a", "guided": "#2f81f7"}
# The kernel ends a search when this script dies, also by kill -9.
DIES_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]


class ScoreError(Exception):
    """The score cannot be measured. The text says what to do."""


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("rutter", type=Path, help="a program that was built with injected bugs")
    add("--corpus", type=Path, required=True, help="is filled first, if it has had less time")
    add("--corpus-seconds", type=int, default=3600, help="CPU time for the corpus (3600)")
    add("--limit", type=int, default=300, help="CPU seconds for each bug (300)")
    add("--bugs", nargs="*", default=[], help="only these bugs")
    add("--searches", nargs="*", choices=SEARCHES, default=[], help="only these searches")
    add("--techniques", help="only these techniques of the guided search")
    add("--seed", type=int, default=1, help="the first seed of each search (1)")
    add("--jobs", type=int, default=len(os.sched_getaffinity(0)), help="bugs at the same time")
    add("--table", "--page", type=Path, default=RECORDED_TABLE, help="the file of the results")
    add("--output", choices=["text", "json"], default="text")
    options = parser.parse_args()
    if min(options.limit, options.jobs) < 1:
        parser.error("--limit and --jobs must be at least 1")
    # With other rules, a result says nothing about the search that the documents describe.
    rules = ("corpus_seconds", "limit", "techniques")
    is_trial = any(getattr(options, rule) != parser.get_default(rule) for rule in rules)
    if is_trial and options.table is RECORDED_TABLE:
        parser.error("a trial with other rules would replace the recorded score; add --table FILE")
    return options


def all_bugs():
    source = (ROOT / "lib/model/src/injected_bugs.rs").read_text()
    return re.findall(r'^    \w+ "([a-z0-9-]+)"$', source, re.MULTILINE)


def simulate(options, *arguments):
    return [*DIES_WITH_PARENT, str(options.rutter), "simulate", *map(str, arguments)]


def efforts(corpus):
    """The accounts of all techniques of all searches in a corpus, each with its `name`."""
    totals = [json.loads(path.read_text()) for path in corpus.glob("searches/*.json")]
    return [effort | {"name": name} for one in totals for name, effort in one["techniques"].items()]


def fill_corpus(options):
    """Searches without a bug until the corpus has had its CPU time, and returns that."""
    while True:
        seconds = sum(effort["cpu_millis"] for effort in efforts(options.corpus)) // 1000
        rest = (options.corpus_seconds - seconds) // options.jobs
        if rest < 1:
            return seconds
        print(f"making the corpus: {seconds} of {options.corpus_seconds} CPU s", file=sys.stderr)
        flags = ["--search", f"{rest}s", "--corpus", options.corpus, "--threads", options.jobs]
        # After an interruption, or on a busy machine, this takes several searches. All have the
        # same program, so a replay would learn nothing.
        flags += ["--techniques", "small,vary,branch,ordinary"]
        if subprocess.run(simulate(options, *flags), stdout=sys.stderr).returncode != 0:
            raise ScoreError("the search has failed without an injected bug; fix that first")


def identify_corpus(corpus):
    """A short hash of the scenarios' names, which are hashes of their settings."""
    names = sorted(path.name for path in corpus.glob("scenarios/*.txt"))
    return hashlib.sha256(" ".join(names).encode()).hexdigest()[:8]


def run_until(command, pattern, limit):
    """Runs a command until a line of its output matches, or it has used `limit` CPU seconds.
    Returns the match or None, the CPU seconds, and the output."""
    limited = ["prlimit", "--core=0", f"--cpu={limit}:{limit + 10}", *command]
    output, match = "", None
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen(limited, **pipes) as process:
        for line in process.stdout:
            output += line
            if match := re.match(pattern, line):
                # `process.kill` could collect the process, and its CPU time would be lost.
                os.kill(process.pid, signal.SIGKILL)
                break
        _, status, usage = os.wait4(process.pid, 0)
    if not match and os.waitstatus_to_exitcode(status) != -signal.SIGXCPU:
        raise ScoreError(f"the simulator has ended early: {describe_end(output)}")
    return match, round(usage.ru_utime + usage.ru_stime, 1), output


def describe_end(output):
    """Returns the place and the message of a panic, or else the last line."""
    if panic := re.search(r"panicked at .*\n.*", output):
        return panic[0].replace("\n", " ")
    return output.strip().rpartition("\n")[2]


def measure(options, search, bug):
    """Runs one search for one bug, on one core."""
    common = ["--inject", bug, "--threads", 1, "--seed", options.seed]
    with tempfile.TemporaryDirectory() as folder:
        folder = Path(folder)
        if search == "seeds":
            scenario = folder / "plain.txt"
            scenario.write_text("rare-branches none\n")
            command = simulate(options, *common, "--scenario", scenario, "--runs", 1_000_000)
            match, seconds, output = run_until(command, r"seed \d+ violated (.*)", options.limit)
            counts = [int(count) for count in re.findall(r"bug-reached=(\d+)", output)]
            runs, reached = len(counts), sum(counts)
            seed = options.seed + runs - 1
        else:
            # What this search learns must not help the next one.
            (folder / "searches").mkdir()
            if (options.corpus / "scenarios").exists():
                shutil.copytree(options.corpus / "scenarios", folder / "scenarios")
            common += ["--techniques", options.techniques] if options.techniques else []
            command = simulate(options, *common, "--search", "24h", "--corpus", folder)
            match, seconds, _ = run_until(command, r"violated (.*)", options.limit)
            runs = sum(effort["runs"] for effort in efforts(folder))
            reached = sum(effort["bug_reached"] for effort in efforts(folder))
            if match:
                scenario = next(folder.glob("failures/*.txt"))
                seed = re.match(r"# seed (\d+)", scenario.read_text())[1]

        result = {"seconds": seconds, "runs": runs}
        if not match:
            return result | {"missed": reason_for_miss(runs, reached)}

        # A violation counts only if the bug has caused it.
        found = options.corpus.with_name(f"{options.corpus.name}-found")
        saved = found / f"{search}-{bug}-{seed}.txt"
        saved.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(scenario, saved)
        again = simulate(options, "--scenario", saved, "--runs", 1, "--seed", seed)
        if subprocess.run(again, capture_output=True).returncode != 0:
            raise ScoreError(f"this fails without a bug too: {' '.join(again[3:])}")
        result |= {"technique": effort["name"] for effort in efforts(folder) if effort["failures"]}
        return result | {"invariant": re.search(r"\w+", match[1])[0]}


def reason_for_miss(runs, reached):
    """The run that the limit has cut off is in neither count."""
    if runs == 0:
        return "no run ended in time"
    if reached == 0:
        return "its code was never reached"
    return f"reached {reached} times, but no invariant saw harm"


def found_times(results):
    """{bug: CPU seconds} for the bugs that one search has found."""
    return {bug: one["seconds"] for bug, one in results.items() if "invariant" in one}


def describe(result):
    if "missed" in result:
        return f"missed in {result['seconds']:.0f} s: {result['missed']}"
    technique = f", by {result['technique']}" if "technique" in result else ""
    return f"{result['seconds']:.1f} s, {result['invariant']}{technique}"


def program_of(result):
    return result["setup"].partition(",")[0]


def summarize(score):
    """Returns the totals as a list of sentences."""
    lines = []
    for search, title in SEARCHES.items():
        found, measured = len(found_times(score[search])), len(score[search])
        lines.append(f"{title.capitalize()}: {found} of {measured} measured bugs were found.")
    seeds, guided = (found_times(score[search]) for search in SEARCHES)
    if both := seeds.keys() & guided.keys():
        before, after = (sum(times[bug] for bug in both) for times in (seeds, guided))
        lines.append(
            f"Bugs that both have found: {len(both)}. They took {before:.1f} s and {after:.1f} s, "
            f"which is {after / before:.0%}."
        )
        programs = {program_of(score[search][bug]) for search in SEARCHES for bug in both}
        if len(programs) > 1:
            lines.append(
                f"These times are from {len(programs)} programs. They can be compared only if all "
                "had the same build settings and the same kind of machine."
            )
    return lines


def draw(score, limit):
    """Plots the share of the bugs that each search has found within a time."""
    left, right, top, bottom = 60, chart.WIDTH - 30, 40, 300
    # Earlier results may have had a longer limit.
    limit = max([limit, *(time for one in score.values() for time in found_times(one).values())])

    def x(seconds):
        return left + (right - left) * min(1, math.log(max(seconds, 1)) / math.log(limit + 1))

    def y(share):
        return bottom - (bottom - top) * share

    shapes = [chart.text(right, bottom + 42, "CPU seconds for one bug", "end")]
    for share in (0, 0.25, 0.5, 0.75, 1):
        shapes.append(chart.rectangle(left, y(share), right - left, 1, chart.GREY, 0.3))
        shapes.append(chart.text(left - 8, y(share) + 4, f"{share:.0%}", "end"))
    for seconds in (tick for tick in (1, 3, 10, 30, 100, 300, 1000) if tick <= limit):
        shapes.append(chart.text(x(seconds), bottom + 20, str(seconds), "middle"))
    for position, (search, title) in enumerate(SEARCHES.items()):
        colour = COLOURS[search]
        shapes.append(chart.text(left + 260 * position, 20, f"found by {title}", colour=colour))
        times = enumerate(sorted(found_times(score[search]).values()), 1)
        steps = [f"H{x(time):.0f}V{y(count / len(score[search])):.0f}" for count, time in times]
        path = "\n".join([f"M{left} {bottom}", *steps, f"H{right}"])
        shapes.append(f'<path d="{path}" fill="none" stroke="{colour}" stroke-width="2"/>')
    return chart.document(bottom + 55, shapes)


def save(options, score):
    """Writes the table with its totals as comments, and the plot beside it."""
    lines = ["\t".join(COLUMNS)]
    for comment in [METHOD, *summarize(score)]:
        lines += textwrap.wrap(comment, 100, initial_indent="# ", subsequent_indent="# ")
    for bug in all_bugs():
        for search in SEARCHES:
            if bug in score[search]:
                row = score[search][bug] | {"bug": bug, "search": search}
                lines.append("\t".join(str(row.get(column, "")) for column in COLUMNS))

    unfinished = options.table.with_suffix(".new")
    unfinished.write_text("\n".join(lines) + "\n")
    unfinished.replace(options.table)
    options.table.with_suffix(".svg").write_text(draw(score, options.limit))


def parse_table(text):
    """Returns {search: {bug: result}}. Raises ValueError unless `save` could have written it."""
    header, _, rows = text.partition("\n")
    if header.split("\t") != COLUMNS:
        raise ValueError("its first line does not name the columns")

    score = {search: {} for search in SEARCHES}
    for number, line in enumerate(rows.splitlines(), 2):
        if line.startswith("#"):
            continue
        cells = line.split("\t")
        if len(cells) != len(COLUMNS):
            raise ValueError(f"line {number} does not have {len(COLUMNS)} columns")
        row = {column: cell for column, cell in zip(COLUMNS, cells, strict=True) if cell}
        has_one_outcome = ("invariant" in row) != ("missed" in row)
        if not has_one_outcome or not row.keys() >= {"bug", "search", "seconds", "runs", "setup"}:
            raise ValueError(f"the result in line {number} is incomplete")

        bug, search = row.pop("bug"), row.pop("search")
        if search not in SEARCHES:
            raise ValueError(f"line {number} names the unknown search {search}")
        score[search][bug] = row | {"seconds": float(row["seconds"]), "runs": int(row["runs"])}
    return score


def load(options):
    """Returns the earlier results as {search: {bug: result}}, without bugs that were removed."""
    if not options.table.exists():
        return {search: {} for search in SEARCHES}
    try:
        saved = parse_table(options.table.read_text())
    except ValueError as error:
        raise ScoreError(f"{options.table} is damaged: {error}; restore or remove it") from error
    bugs = all_bugs()
    return {
        search: {bug: result for bug, result in results.items() if bug in bugs}
        for search, results in saved.items()
    }


def measure_search(options, search, score):
    """Measures each bug that has no result from this program with these settings. Returns the bugs
    for which the simulator has crashed, or has found a failure that does not need the bug. They get
    no result, and do not stop the others."""
    program = hashlib.sha256(options.rutter.read_bytes()).hexdigest()[:8]
    setup = f"program {program}, seed {options.seed}, {options.limit} s"
    if search == "guided":
        seconds = fill_corpus(options)
        setup += f", corpus {identify_corpus(options.corpus)} of {seconds} s"
        setup += f", only {options.techniques}" if options.techniques else ""
    results = score[search]
    wanted = options.bugs or all_bugs()
    missing = [bug for bug in wanted if results.get(bug, {}).get("setup") != setup]
    print(f"{search}: {len(missing)} of {len(wanted)} bugs are left to measure", file=sys.stderr)

    pool = concurrent.futures.ThreadPoolExecutor(options.jobs)
    bugs = {pool.submit(measure, options, search, bug): bug for bug in missing}
    failed = []
    try:
        for number, future in enumerate(concurrent.futures.as_completed(bugs), 1):
            bug = bugs[future]
            try:
                results[bug] = future.result() | {"setup": setup}
                outcome = describe(results[bug])
            except ScoreError as error:
                failed.append(bug)
                results.pop(bug, None)
                outcome = error
            save(options, score)
            print(f"{number} of {len(missing)}: {bug}: {outcome}", file=sys.stderr)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
    return failed


def main():
    options = parse_arguments()
    if unknown := sorted(set(options.bugs) - set(all_bugs())):
        raise ScoreError(f"there is no bug {unknown[0]}; see rutter simulate --list injected-bugs")
    if not options.rutter.is_file():
        raise ScoreError(f"there is no program {options.rutter}; let `make` build it")
    trial = simulate(options, "--inject", all_bugs()[-1], "--print")
    if subprocess.run(trial, capture_output=True).returncode != 0:
        raise ScoreError(f"{options.rutter} lacks the injected bugs; let `make` build the program")

    score = load(options)
    save(options, score)
    failed = set()
    for search in options.searches or SEARCHES:
        failed.update(measure_search(options, search, score))
    summary = "\n".join([*summarize(score), f"The table is in {options.table}."])
    print(json.dumps(score) if options.output == "json" else summary)
    if failed:
        raise ScoreError(
            f"there is no result for {', '.join(sorted(failed))}; "
            "fix the cause that is named above, and measure these bugs again"
        )


if __name__ == "__main__":
    try:
        main()
    except (ScoreError, OSError) as error:
        sys.exit(f"simulate-score: {error}")
    except KeyboardInterrupt:
        sys.exit("simulate-score: interrupted; the same command continues")
