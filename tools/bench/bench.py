#!/usr/bin/env python3
"""bench.py RUTTER PAGE [SECTION...]: runs the benchmarks and writes the page. With SECTIONs it runs
only those, and keeps the rest of the page. If PAGE is -, it prints them instead. It also draws
the chart beside the page. A section that fails is not written, and the others still run. All
scripts here expect rutter-bench beside RUTTER.

To add a section, add a function to SECTIONS, or an executable bench-NAME.py that takes RUTTER and
prints the section."""

import contextlib
import functools
import glob
import json
import os
import platform
import re
import resource
import subprocess
import sys
import tempfile
import textwrap
import time

sys.dont_write_bytecode = True
import chart  # noqa: E402
from measured import clusters  # noqa: E402

if len(sys.argv) < 3:
    sys.exit(__doc__)
RUTTER, PAGE, *CHOSEN = sys.argv[1:]
PORT = 8443
CHART = "benchmarks.svg"
# No script writes the sections from this heading to the end of the page, so they stay as they are.
KEPT_FROM = "\n## Scale\n"
# The columns with counts, which are not rounded.
EXACT = {"acknowledged", "lost", "failed", "nodes", "pods before / measured"}


def bench(*arguments):
    return run(*arguments, program=f"{RUTTER}-bench")


def run(*arguments, program=RUTTER):
    name = os.path.basename(program)
    print(name, " ".join(arguments), flush=True)
    done = subprocess.run(
        [program, *arguments, "--output", "json"], stdout=subprocess.PIPE, text=True
    )
    if done.returncode != 0:
        sys.exit(f"{name} {' '.join(arguments)} failed")
    return json.loads(done.stdout)


def row(cells):
    return "| " + " | ".join("" if cell is None else str(cell) for cell in cells) + " |\n"


def table(head, rows):
    return row(head) + row(["---"] * len(head)) + "".join(row(cells) for cells in rows) + "\n"


def spread(found, name):
    """The median over the rounds, with minimum and maximum."""
    middle, least, most = found[name], found.get(name + "_min"), found.get(name + "_max")
    return (
        f"{middle:,}" if least is None or middle is None else f"{middle:,} ({least:,} to {most:,})"
    )


COLUMNS = ["ops/s", "p50 us", "p99 us", "CPU us/op"]


def cells(found):
    return [
        spread(found, "ops_per_second"),
        f"{found['p50_us']:,}",
        spread(found, "p99_us"),
        spread(found, "cpu_us_per_op"),
    ]


def log_rows():
    rows = []
    for clients in (1, 64, 256):
        found = bench("log", "--peer", "etcd", "--clients", str(clients), "--size", "1024")
        rows += [[clients, system, *cells(found[system])] for system in ("rutter", "etcd")]
        ratios = [found["throughput_ratio"], "", found["p99_ratio"], found["cpu_ratio"]]
        rows.append([clients, "ratio", *ratios])
    return rows


@contextlib.contextmanager
def audited_cluster():
    """Runs three members and no node. Yields a function that runs `rutter-bench api` on them."""
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as policy:
        policy.write(
            "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived]\n"
            "rules: [{level: Metadata}]\n"
        )
        policy.flush()
        flags = ["--audit-policy-file", policy.name]
        with clusters.up([RUTTER], *flags, nodes=0, port=PORT, below=".") as cluster:
            yield functools.partial(bench, "api", "--kubeconfig", cluster.kubeconfig)


# The operations measured with 64 clients, and their labels.
LOADS = {
    "create": "create 1 KiB",
    "update": "update 1 KiB",
    "patch": "merge patch of 1 KiB",
    "status-patch": "status patch of a pod",
    "apply": "server-side apply of a pod",
    "get": "get 1 KiB",
    "mixed": "mixed",
}


def api_rows(measure):
    rows = []
    for clients, label in ((1, "1 client"), (256, "256 clients")):
        found = measure("--operation", "create", "--clients", str(clients))["create"]
        rows.append([f"create 1 KiB, {label}", *cells(found)])
    loads = measure("--operation", ",".join(LOADS), "--clients", "64")
    rows += [[f"{label}, 64 clients", *cells(loads[name])] for name, label in LOADS.items()]
    found = measure("--operation", "list", "--clients", "1", "--objects", "10000")["list"]
    rows.append(["list 10,000 x 1 KiB, 1 client", *cells(found)])
    for objects in (1_000, 10_000, 100_000):
        found = measure("--operation", "page", "--clients", "1", "--objects", str(objects))["page"]
        rows.append([f"`limit=500` of {objects:,}, 1 client", *cells(found)])
    shared = measure("--operation", "create,get", "--clients", "64", "--http", "2")
    rows += [
        [f"{name} 1 KiB, 64 clients on 8 HTTP/2 connections", *cells(found)]
        for name, found in shared.items()
    ]
    return rows


def watch_rows(measure):
    """Must run first: later the members reuse freed memory, and an idle watcher would appear to
    need none."""
    own, shared = (
        measure("--operation", "watch", "--watchers", "1000", "--rate", "20", "--http", http)[
            "watch"
        ]
        for http in "12"
    )
    idle_kib = own["resident_per_watcher_bytes"] / 1024
    label = f"1,000 watchers of {idle_kib:.0f} KiB each, 20 changes/s"
    return [
        [f"{label} (an operation is a delivered event)", *cells(own)],
        ["the same on 8 HTTP/2 connections", *cells(shared)],
    ]


def dns_rows():
    return [
        ["Rutter, 5,000 Services, 32 clients", *cells(bench("dns")["dns"])],
        ["CoreDNS, as published", "33,669", "2,608 (mean)", "not published", "56 (from 1.9 cores)"],
    ]


def failover_rows():
    found = bench("failover", "--kills", "10")
    wrong = found["events_missed"] + found["events_repeated"]
    return [
        [
            found["kills"],
            f"{found['acknowledged']:,}",
            found["lost"],
            wrong,
            found["gap_ms_median"],
            found["gap_ms_longest"],
        ]
    ]


def state_rows():
    found = bench("state")
    empty, each = found["resident_empty_bytes"] / 2**20, found["resident_bytes_per_object"]
    restarted = found["resident_after_restart_bytes_per_object"]
    return [
        ["resident, empty", f"{empty:.1f} MiB"],
        ["resident per object", f"{each:,} bytes"],
        ["resident per object after a restart", f"{restarted:,} bytes"],
        ["written to disk per byte logged", found["written_per_logged_byte"]],
        ["on disk per byte logged", found["disk_per_logged_byte"]],
        ["kill -9 to ready again", f"{found['restart_to_ready_ms']} ms"],
    ]


def history_rows():
    found = bench("history")
    gets, changes, lists = found["get"], found["changes"], found["list"]
    forecast = found["forecast"]
    outage = found["why_in_outage"]
    reads = [
        ("get, oldest third of the log", gets["oldest"]),
        ("get, middle third", gets["middle"]),
        ("get, newest third", gets["newest"]),
        ("get by time", gets["by_time"]),
        ("50 versions of an object", changes["50_versions"]),
        ("500 changes by clients", changes["500_of_clients"]),
        ("a namespace's counts for each minute", changes["counts_of_namespace"]),
        ("`why`", found["why"]),
        (f"`why -A`, {outage['nodes']:,} lost nodes", outage["cluster"]),
        (f"list {lists['pod_count']:,} pods", lists["pods"]),
        ("all objects", lists["all_objects"]),
        (f"forecast a drain, {forecast['nodes']:,} nodes", forecast["drain"]),
    ]
    rows = [[label, f"{one['p50_ms']:,} ms (p99 {one['p99_ms']:,})"] for label, one in reads]
    growth = gets["oldest"]["p50_ms"] / max(gets["newest"]["p50_ms"], 0.01)
    each = found["index_bytes_per_revision"]
    return rows + [
        ["oldest get to newest get", f"{growth:.1f}"],
        ["the slowest read, as a ratio to the uncompressed log", f"{slowdown(found):.2f}"],
        ["log per revision, uncompressed", f"{found['log_bytes_per_revision']:,} bytes"],
        ["log per revision", f"{found['compressed_bytes_per_revision']:,} bytes"],
        ["compression CPU per revision", f"{found['compression_cpu_us_per_revision']:,} us"],
        ["index per revision", f"{each:,} bytes"],
        ["index CPU per revision", f"{found['index_cpu_us_per_revision']:,} us"],
        *index_share_rows(found["index_cpu_us_per_revision"]),
    ]


def slowdown(found):
    """The largest ratio of a read's median time in the compressed log to that before."""

    def ratios(before, after):
        if "p50_ms" in before:
            yield after["p50_ms"] / before["p50_ms"]
        for name, part in before.items():
            if isinstance(part, dict):
                yield from ratios(part, after[name])

    return max(ratios(found["uncompressed"], found))


def index_share_rows(index_us):
    """What the indexes of three members add to the CPU time of a write over HTTPS."""
    writes = ["create", "update", "patch", "status-patch"]
    with audited_cluster() as measure:
        loads = measure("--operation", ",".join(writes), "--clients", "64")
    rows = []
    for name in writes:
        rest = loads[name]["cpu_us_per_op"] - 3 * index_us
        percent = 100 * 3 * index_us / rest
        value = f"{percent:.1f} % of {rest:,.0f} us"
        rows.append([f"three indexes: {LOADS[name]}", value])
    return rows


def network_rows():
    """Pods on two hosts compared with a plain veth pair. Needs root."""
    if os.geteuid() != 0:
        return []
    script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "bench-network.py")
    found = json.loads(
        subprocess.run([script, RUTTER], check=True, capture_output=True, text=True).stdout
    )
    return [
        [name, f"{one['mb_per_s']:,.0f}", f"{one['p50_us']:,.0f}", f"{one['p99_us']:,.0f}"]
        for name, one in found.items()
    ]


def first_line(*command):
    try:
        return subprocess.run(command, capture_output=True, text=True).stdout.splitlines()[0]
    except (OSError, IndexError):
        return f"no {command[0]}"


def machine():
    cpu = re.search(r"model name\s*:\s*(.*)", open("/proc/cpuinfo").read())
    memory = re.search(r"MemTotal:\s*(\d+)", open("/proc/meminfo").read())
    hardware = (
        f"{os.cpu_count()} cores ({cpu.group(1) if cpu else 'unknown'}), "
        f"{int(memory.group(1)) // 2**20} GiB"
    )
    versions = [
        first_line(RUTTER, "--version"),
        first_line("rustc", "--version").partition(" (")[0],
        first_line("etcd", "--version").replace(" Version:", ""),
    ]
    return (
        f"{hardware}, {platform.system()} {platform.release()}; {', '.join(versions)}; load "
        f"{os.getloadavg()[0]:.1f} at the start"
    )


def simulated(*arguments):
    """Runs a sweep on one core. Returns virtual seconds, runs, steps and CPU seconds."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    found = run("simulate", "--threads", "1", *arguments)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return found["virtual_millis"] / 1000, found["seeds"], found["steps"], cpu


def simulation_rows():
    idle, all_faults = "simulation/scenarios/idle.txt", "simulation/scenarios/all-faults.txt"
    rows = []
    kinds = [
        ("mostly idle, 10 nodes", ["--scenario", idle, "--runs", "1"]),
        ("all faults, 10 nodes", ["--scenario", all_faults, "--runs", "6"]),
        ("the standard scenario, 3 nodes", ["--runs", "20"]),
        (
            "mostly idle, 100 nodes",
            ["--scenario", idle, "--nodes", "100", "--for", "1m", "--runs", "1"],
        ),
        (
            "mostly idle, 1,000 nodes",
            ["--scenario", idle, "--nodes", "1000", "--for", "1m", "--runs", "1"],
        ),
    ]
    for name, arguments in kinds:
        seconds, runs, steps, cpu = simulated(*arguments)
        speed, minute = seconds / cpu, 60 * runs / cpu
        rows.append(
            [
                name,
                runs,
                round(seconds),
                f"{steps:,}",
                f"{cpu:.1f}",
                f"{speed:,.0f}",
                f"{minute:,.0f}",
            ]
        )
    return rows


def log():
    text = (
        "## Through the log: three members, fsync on, 1 KiB, without HTTP\n\n"
        "Each write is a new key, sent to the leader. Rutter's load runs inside the leader's "
        "process and counts as Rutter's cost, while etcd's comes over gRPC. Their rounds "
        "alternate.\n\n"
    )
    return text + table(["clients", "system", *COLUMNS], log_rows())


def api():
    text = (
        "## Over HTTPS: three members, requests to the leader\n\n"
        "Clients use the token of a service account with minimal RBAC permissions. Every request "
        "is audited at level Metadata. Each client has its own HTTP/1.1 connection unless the "
        "row says otherwise.\n\n"
    )
    with audited_cluster() as measure:
        return text + table(["load", *COLUMNS], watch_rows(measure) + api_rows(measure))


def failover():
    text = (
        "## Leader killed (kill -9) under 16 writers, three members\n\n"
        "A gap is the longest time between two acknowledgements around a kill.\n\n"
    )
    return text + table(
        [
            "kills",
            "acknowledged",
            "lost",
            "events twice or missed",
            "median gap ms",
            "longest gap ms",
        ],
        failover_rows(),
    )


def state():
    text = "## 100,000 objects of 1 KiB, one member\n\n"
    return text + table(["figure", "value"], state_rows())


def history():
    text = (
        "## The past: 10 million revisions, one member\n\n"
        "`rutter-bench history` reads through the history index, without HTTP.\n\n"
    )
    return text + table(["figure", "value"], history_rows())


def dns():
    text = (
        "## Names of Services\n\n"
        "One node's DNS server, queried over UDP on loopback. CoreDNS was not run here: its "
        "figures are those of `Scaling_CoreDNS.md` in coredns/deployment, measured over a "
        "network on an older machine with two cores (n1-standard-2).\n\n"
    )
    return text + table(["server", *COLUMNS], dns_rows())


def network():
    text = (
        "## Between pods of two hosts\n\n"
        "One stream of 400 MB, then echoes of one byte, through the tunnel; the hosts are "
        "network namespaces on one switch.\n\n"
    )
    return text + table(["between", "MB/s", "echo p50 us", "echo p99 us"], network_rows())


def simulation():
    head = [
        "three members and",
        "runs",
        "virtual s",
        "steps",
        "CPU s",
        "virtual s a CPU s",
        "runs a CPU minute",
    ]
    return (
        "## Simulated clusters, one core\n\n"
        "`rutter simulate`: see [simulation.md](../internals/simulation.md).\n\n"
        + table(head, simulation_rows())
    )


def from_script(path):
    done = subprocess.run([path, RUTTER], stdout=subprocess.PIPE, text=True)
    if done.returncode != 0 or not done.stdout.startswith("## "):
        sys.exit(f"{path} failed")
    return done.stdout


def script_sections():
    paths = glob.glob(os.path.join(os.path.dirname(os.path.abspath(__file__)), "bench-*.py"))
    for path in sorted(paths):
        name = os.path.basename(path).removeprefix("bench-").removesuffix(".py")
        yield name, functools.partial(from_script, path)


SCRIPTS = dict(script_sections())
SECTIONS = {name: SCRIPTS[name] for name in ("kubernetes", "nodes")} | {
    section.__name__: section
    for section in (log, api, failover, state, history, dns, network, simulation)
}
SECTIONS |= {name: script for name, script in SCRIPTS.items() if name not in SECTIONS}

TITLE = f"# Benchmarks\n\n![Rutter's speed, CPU time and memory as ratios to Kubernetes]({CHART})"
INTRODUCTION = (
    "Servers, load generator and disk share these cores, so rates vary between runs. The stable "
    "figure is CPU time per operation, summed over all server processes. Even that can double on "
    "another machine, so compare only figures of one run. Figures are medians over rounds, with "
    "minimum and maximum in brackets. A ratio above 1 favours Rutter.\n\n"
)


def round_figures(page):
    """Rounds the figures in tables to three significant digits. The first column and the columns of
    EXACT stay as they are. The rule below the head gets the form that the other pages have."""

    def figure(match):
        value = float(f"{float(match[0].replace(',', '')):.3g}")
        return f"{value:,.10g}"

    def rounded_table(match):
        head, rule, *rows = (line.split("|") for line in match[0].splitlines())
        for cells in rows:
            for column in range(2, len(head)):
                if head[column].strip() not in EXACT:
                    cells[column] = re.sub(r"\b\d+(,\d{3})*(\.\d+)?", figure, cells[column])
        rule = [cell.strip() for cell in rule]
        return "".join("|".join(cells) + "\n" for cells in [head, rule, *rows])

    return re.sub(r"^(?:\|.*\n)+", rounded_table, page, flags=re.MULTILINE)


def wrap(page):
    """Breaks prose at 100 columns. Headings, table rows, links and code spans stay whole."""

    def fill(paragraph):
        text = " ".join(paragraph[0].split())
        text = re.sub(r"\[[^\]]*\]\(|`[^`]*`", lambda span: span[0].replace(" ", "\0"), text)
        lines = textwrap.wrap(text, 100, break_long_words=False, break_on_hyphens=False)
        return "\n".join(lines).replace("\0", " ") + "\n"

    return re.sub(r"^(?:[^#|\n].*\n)+", fill, page, flags=re.MULTILINE)


def merge(page, sections):
    """Replaces each section of the page that has the same heading, and appends the others."""
    by_heading = {
        text.partition("\n")[0]: text.strip()
        for text in re.split(r"^(?=## )", page, flags=re.MULTILINE) + sections
    }
    return wrap(round_figures("\n\n".join(by_heading.values()).strip() + "\n"))


def write(sections, when):
    if PAGE == "-":
        return print(merge("", [*sections.values()]), end="")
    old = ""
    if CHOSEN or os.path.exists(PAGE):
        with open(PAGE) as page:
            old = page.read()
    measured, heading, kept = old.partition(KEPT_FROM)
    if not CHOSEN:
        measured = f"{TITLE}\n\n`make bench` wrote this page on {when}.\n\n{INTRODUCTION}"
    new = merge(measured, [*sections.values()]) + heading + kept
    with open(PAGE, "w") as page:
        page.write(new)
    with open(os.path.join(os.path.dirname(PAGE), CHART), "w") as file:
        file.write(chart.draw(new))
    print(f"wrote {PAGE}")


def main():
    if unknown := [name for name in CHOSEN if name not in SECTIONS]:
        sys.exit(f"there is no section {unknown[0]}: choose from {', '.join(SECTIONS)}")
    when = time.strftime("%Y-%m-%d") + ": " + machine()
    note = f"\n\nThis section was measured separately on {when}." if CHOSEN else ""
    sections, failed = {}, []
    for name in CHOSEN or SECTIONS:
        began = time.monotonic()
        try:
            sections[name] = SECTIONS[name]().strip() + note
        except (SystemExit, Exception) as error:
            print(f"the section {name} failed: {error}", file=sys.stderr)
            failed.append(name)
        print(f"the section {name} took {time.monotonic() - began:.0f} s", file=sys.stderr)
    if sections:
        write(sections, when)
    if failed:
        sys.exit(f'see the errors above, then run: make bench SECTIONS="{" ".join(failed)}"')


main()
