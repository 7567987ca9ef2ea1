//! The command line: invalid arguments give one line with advice, the right exit code, and no
//! panic.

use crate::cluster::{rutter, rutter_bench, text};
use serde_json::Value;
use std::process::{Command, Output};

/// Runs `rutter` with these arguments, or `rutter-bench` if the first one is `bench`.
fn run(line: &str) -> Output {
    let dir = tempfile::tempdir().expect("a directory");
    let (program, line) = match line.strip_prefix("bench ") {
        Some(rest) => (rutter_bench(), rest),
        None => (rutter(), line),
    };
    let mut command = Command::new(program);
    command
        .args(line.split(' ').filter(|word| !word.is_empty()))
        .current_dir(dir.path())
        .env_remove("KUBECONFIG");
    command.env_remove("RUTTER_TOKEN").output().expect("rutter runs")
}

/// The arguments, the expected exit code, and text that the error must contain.
const INVALID: &[(&str, i32, &str)] = &[
    ("upp", 2, "rutter help"),
    ("simulate --search 1h", 2, "--corpus"),
    ("simulate --search 1h --corpus c --nodes 5", 2, "--nodes"),
    ("simulate --corpus missing", 1, "does not exist"),
    ("simulate --corpus c --merge missing", 1, "not a corpus"),
    ("simulate --inject nothing", 2, "no such bug"),
    ("up --members 2", 2, "1, 3 or 5"),
    ("up --runtime docker", 2, "cri=SOCKET"),
    ("up --api-port 1", 2, "rutter help up"),
    ("up --no-such-flag", 2, "rutter help up"),
    ("control --name m1", 2, "--dir"),
    (
        "control --name m1 --dir d --found --join 127.0.0.1:1 --token-file t",
        2,
        "cannot be used with",
    ),
    ("control --name m1 --dir d", 1, "--found"),
    ("control --name M_1 --dir d --found", 1, "M_1"),
    (
        "control --name m1 --dir d --join 127.0.0.1:1 --token-file /dev/null",
        1,
        "rutter.ROLE.ID.SECRET.EXPIRY.PIN",
    ),
    ("control --name m1 --dir d --join 127.0.0.1:1 --token-file /no", 1, "--token-file /no"),
    ("control --name m1 --dir d --join 127.0.0.1:1 --token x", 2, "--token"),
    ("control --name m1 --dir d --join 127.0.0.1:1", 1, "--token-file"),
    ("control --name m1 --dir d --found --api nowhere", 2, "--api"),
    ("control --name m1 --dir d --found --link 127.0.0.1", 2, "--link"),
    ("control --name m1 --dir d --found --link [::]:7", 1, "--advertise-link"),
    ("control --name m1 --dir d --found --advertise-api here", 1, "HOST:PORT"),
    ("control --name m1 --dir d --found --cluster-cidr 10.42.0.0/25", 2, "too small"),
    ("control --name m1 --dir d --found --service-cidr fd00::/112", 2, "same IP families"),
    ("control --name m1 --dir d --found --node-cidr-mask-size 30", 2, "/16 to /28"),
    (
        "control --name m --dir d --found --cluster-cidr fd01::/56 --service-cidr fd02::/112",
        2,
        "pods cannot reach the API",
    ),
    ("up --dir none --cluster-cidr fd01::/56 --service-cidr fd02::/112", 1, "need IPv4"),
    ("control --name m1 --dir d --found --cluster-cidr 10.0.0.0/8", 2, "overlaps"),
    ("control --name m1 --dir d --found --service-cidr 10.1.0.0/16 --api 10.1.0.2:1", 2, "own"),
    ("control --name m1 --dir d --found --cluster-domain a..b", 2, "DNS name"),
    ("control --name m1 --dir d --found --tls-san a:6443", 2, "without a port"),
    ("control --name m1 --dir d --found --election-timeout 10ms", 2, "100ms to 5s"),
    ("node --name n1 --dir d --node-ip 192.0.2.77", 1, "no interface"),
    ("up --dir none --cluster-cidr 10.0.0.0/8", 1, "overlaps"),
    ("up --dir d --node-ip 192.0.2.77", 1, "no interface"),
    ("node --name n1 --dir d", 1, "rutter token --role node"),
    (
        "node --name n1 --dir d --join 127.0.0.1:1 --token-file /dev/null",
        1,
        "rutter.ROLE.ID.SECRET.EXPIRY.PIN",
    ),
    ("node --name n1 --dir d --runtime docker", 2, "cri=SOCKET"),
    ("node --name n1 --dir d --cloud-provider aws", 2, "invalid value 'aws'"),
    ("node --name n1 --dir d --node-labels a=1,node-role.kubernetes.io/x=", 2, "kubectl label"),
    ("node --name n1 --dir d --node-labels a=b=c", 2, "the value \"b=c\""),
    ("node --name n1 --dir d --register-with-taints a=b", 2, ":NoSchedule"),
    ("node --name n1 --dir d --register-with-taints =b:NoExecute", 2, "the key \"\""),
    ("node --name n1 --dir d --register-with-taints a:NoExecute,a=b:NoExecute", 1, "twice"),
    ("up --dir d --cni-conf-dir c", 1, "--network cni"),
    ("up --dir d --nodes 2 --runtime cri=/c.sock", 1, "--nodes"),
    ("up --dir d --nodes 1 --cloud local --runtime cri=/c.sock", 1, "--cloud"),
    ("control --name m1 --dir d --found --cloud https://host:1", 1, "--cloud-ca-file"),
    ("control --name m1 --dir d --found --cloud unix:s --cloud-key-file k", 2, "--cloud-ca-file"),
    ("cloud list --dir none", 1, "--cloud local"),
    ("cloud add n3 --zone moon", 2, "zone-b"),
    ("member replace", 2, "NAME"),
    ("member remove m1 --force", 2, "--force"),
    ("member add --dir none", 1, "rutter up"),
    ("token --valid-seconds soon", 2, "--valid-seconds"),
    ("status --dir none", 1, "rutter up"),
    ("status --dir d --kubeconfig k", 2, "cannot be used with"),
    ("kubeconfig --dir none --merge", 1, "rutter up"),
    ("kubeconfig --role edit", 2, "--user"),
    ("kubeconfig --user a --merge", 2, "cannot be used with"),
    ("kubeconfig --user a --for 1m", 2, "10m to 7d"),
    ("kubeconfig --user a/b", 2, "--user"),
    ("kubeconfig --user a --dir none", 1, "rutter up"),
    ("mcp --dir d --kubeconfig k", 2, "cannot be used with"),
    ("image remove --dir none web", 1, "--dir"),
    ("up --eviction-hard disk<1Gi", 2, "nodefs.available"),
    ("image list --dir none", 1, "--dir"),
    ("completion dos", 2, "bash"),
    ("manual /proc/none", 1, "writable directory"),
    ("bench api --http 3", 2, "--http"),
    ("asof 15m", 2, "COMMAND"),
    ("status --kubeconfig none", 1, "none"),
    ("log --entries --since 5 --until 3", 1, "--since"),
    ("log --since 5x", 2, "invalid moment"),
    ("replay --at 5x", 2, "invalid moment"),
    ("log --zzz", 2, "found; to pass"),
    ("undo --wait --dry-run", 2, "cannot be used with"),
    ("simulate --scenario none", 1, "--list"),
    ("log --entries pod/a", 2, "cannot be used with"),
    ("log --field a[0]", 2, "is not a field"),
    ("blame", 2, "no object given"),
    ("diff 15m 25:00", 2, "invalid moment"),
    ("mark 15m", 2, "starts with a letter"),
    ("token --role king", 2, "member"),
    ("replay --dir none", 1, "stopped member"),
    ("purge --dir none", 1, "no such directory"),
    ("log --entries --dir none", 1, "stopped member"),
    ("log --entries --dir none --follow", 1, "omit --follow"),
    ("simulate --runs 0", 2, "--runs"),
    ("simulate --from none", 1, "stopped member"),
    ("simulate --from none --nodes 2", 2, "cannot be used with"),
    ("simulate --threads 0", 2, "--threads"),
    ("simulate --seed 18446744073709551615 --runs 2", 1, "--seed"),
    ("simulate --faults none,cut", 1, "all or none"),
    ("simulate --log /proc/none", 1, "can be written"),
    ("console --dir none", 1, "stopped member"),
    ("console --kubeconfig none", 1, "rutter up"),
    ("console --port 70000", 2, "--port"),
    ("bench log --clients 0", 2, "1 to 10000"),
    ("bench log --rounds 0", 2, "1 to 100"),
    ("bench api --rate 0", 2, "rutter-bench help api"),
    ("bench api --operation fly", 2, "status-patch"),
];

#[test]
fn a_closed_pipe_is_silent_and_a_full_disk_is_an_error() {
    let print = || {
        let mut command = Command::new(rutter());
        command.args(["simulate", "--seed", "1", "--print"]);
        command
    };
    let mut command = print();
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let output = command.stdout(writer).output().expect("rutter runs");
    assert_eq!(text(&output.stderr), "");
    assert_eq!(output.status.code(), Some(0), "nothing went wrong");
    let full = std::fs::File::options().write(true).open("/dev/full").expect("a disk that is full");
    let output = print().stdout(full).output().expect("rutter runs");
    assert_eq!(
        output.status.code(),
        Some(1),
        "a failed write is reported: {}",
        text(&output.stderr)
    );
    assert!(
        text(&output.stderr).starts_with("rutter: standard output: "),
        "{}",
        text(&output.stderr)
    );
}

#[test]
fn log_and_replay_read_the_logs_of_simulated_members() {
    let dir = tempfile::tempdir().expect("a directory");
    let run = |line: &str| {
        let mut command = Command::new(rutter());
        let output =
            command.args(line.split(' ')).current_dir(dir.path()).output().expect("rutter runs");
        assert!(output.status.success(), "rutter {line}: {}", text(&output.stderr));
        text(&output.stdout)
    };
    run("simulate --seed 3 --runs 1 --for 2s --nodes 1 --faults none --log left");
    let lines = |line: &str| -> Vec<Value> {
        run(line)
            .lines()
            .map(|line| serde_json::from_str(line).expect("an entry is JSON"))
            .collect()
    };
    let all = lines("log --entries --dir left/m1 --output json");
    let replayed: Value =
        serde_json::from_str(&run("replay --dir left/m1 --output json")).expect("JSON");
    assert_eq!(
        all.iter().rev().find_map(|entry| entry["last"].as_u64()),
        replayed["revision"].as_u64()
    );
    let some = lines("log --dir left/m1 --entries --since 4 --until 9 --output json");
    let expected = |entry: &&Value| {
        entry["last"].as_u64() >= Some(5) && entry["first"].as_u64().is_some_and(|at| at <= 9)
    };
    assert_eq!(some, all.iter().filter(expected).cloned().collect::<Vec<_>>());
    assert!(
        !some.is_empty()
            && some.len() < all.len()
            && run("log --entries --dir left/m1").contains("having read revision")
    );
    std::fs::remove_file(dir.path().join("left/m1/log/segment-0000000000000001.log"))
        .expect("the first segment");
    for line in ["log --entries --dir left/m1", "replay --dir left/m1", "simulate --from left/m1"] {
        let output = Command::new(rutter())
            .args(line.split(' '))
            .current_dir(dir.path())
            .output()
            .expect("rutter runs");
        let printed = text(&output.stderr);
        assert!(
            printed.contains("does not have its beginning") && printed.lines().count() == 1,
            "rutter {line}: {printed}"
        );
    }
}

#[test]
fn invalid_arguments_give_one_line_with_advice() {
    for (line, code, expected) in INVALID {
        let output = run(line);
        let printed = text(&output.stderr);
        assert_eq!(output.status.code(), Some(*code), "rutter {line}: {printed}");
        let prefix = if line.starts_with("bench ") { "rutter-bench: " } else { "rutter: " };
        assert!(
            printed.contains(expected) && printed.starts_with(prefix),
            "rutter {line}: {printed}"
        );
        assert!(
            printed.trim_end().lines().count() == 1 && printed.contains("; "),
            "rutter {line} prints one line: {printed}"
        );
    }
}

#[test]
fn invalid_arguments_are_reported_in_json_too() {
    for (line, code, _) in INVALID {
        let output = run(&format!("{line} --output json"));
        let printed: Value = serde_json::from_slice(&output.stderr)
            .unwrap_or_else(|error| panic!("rutter {line}: {error}: {}", text(&output.stderr)));
        assert_eq!(output.status.code(), Some(*code), "rutter {line}: {printed}");
        for field in ["error", "next"] {
            assert!(
                printed[field].as_str().is_some_and(|text| !text.is_empty()),
                "rutter {line}: {printed}"
            );
        }
    }
}

#[test]
fn help_and_version_are_no_errors() {
    for line in ["help", "--help", "help up", "bench log --help", "--version"] {
        let output = run(line);
        assert!(output.status.success() && !output.stdout.is_empty(), "rutter {line}");
    }
    assert_eq!(run("").status.code(), Some(2));
}

#[test]
fn completion_and_manual_pages_list_the_flags() {
    for shell in ["bash", "zsh", "fish"] {
        assert!(
            text(&run(&format!("completion {shell}")).stdout).contains("pod-routes"),
            "{shell}"
        );
    }
    let dir = tempfile::tempdir().expect("a directory");
    assert!(run(&format!("manual {}", dir.path().display())).status.success());
    let page = std::fs::read_to_string(dir.path().join("rutter-member-replace.1")).expect("a page");
    assert!(page.contains(r"\-\-force") && dir.path().join("rutter.1").exists(), "{page}");
}

#[test]
fn keep_going_continues_after_a_failure_and_lists_every_failed_seed() {
    let scenario = tempfile::NamedTempFile::new().expect("a file");
    let impossible =
        "members 1\nnodes 1\nfor 1s\nfaults none\nexpect at least 9999 evictions granted\n";
    std::fs::write(&scenario, impossible).expect("writes");
    let output = run(&format!(
        "simulate --seed 71 --runs 3 --threads 1 --keep-going --scenario {}",
        scenario.path().display()
    ));
    let printed = text(&output.stderr);
    let last = printed.lines().last().unwrap_or_default();
    assert!(
        !output.status.success() && ["71", "72", "73"].iter().all(|seed| last.contains(seed)),
        "{printed}"
    );
}

#[test]
fn a_simulation_without_nodes_takes_the_same_flags() {
    let output = run("simulate --nodes 0 --runs 1 --for 1s --faults stop");
    assert!(output.status.success() && text(&output.stdout).contains("violations=0"), "{output:?}");
    for part in ["\nfaults:", "invariants held", "log_matching"] {
        assert!(text(&output.stdout).contains(part), "{output:?}");
    }
    let scenario = text(&run("simulate --nodes 0 --for 1h --print").stdout).to_string();
    assert!(scenario.contains("nodes 0\nfor 3600s\n") && scenario.contains(" log\n"), "{scenario}");
}

#[test]
fn the_scenarios_are_built_in() {
    assert!(text(&run("simulate --list").stdout).contains("Nodes are drained"));
    for (list, name) in [
        ("faults", "power-loss"),
        ("workloads", "manifests"),
        ("invariants", "log_matching"),
        ("injected-bugs", "vote-not-saved"),
    ] {
        let listed = run(&format!("simulate --list {list}"));
        assert!(text(&listed.stdout).lines().any(|line| line.starts_with(name)), "{list}");
    }
    assert!(text(&run("simulate --scenario five-members --print").stdout).contains("members 5"));
}
