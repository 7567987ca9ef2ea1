//! Tables of files and command lines, read with the real flags.
use super::*;
use crate::Cli;
use clap::{CommandFactory as _, Parser as _};
use std::assert_matches;

/// Returns the arguments that a file with `text` adds to `line`, or the error.
fn added(line: &str, text: &str) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, text).expect("writes");
    let mut words: Vec<String> = line.split_whitespace().map(String::from).collect();
    words.push(format!("--config={}", file.path().display()));

    let all = add_settings(&Cli::command(), words.clone()).map_err(|error| error.to_string())?;
    Cli::try_parse_from(["rutter".to_owned()].iter().chain(&all)).expect(line);
    Ok(all[words.len()..].join(" "))
}

#[test]
fn a_flag_wins_over_a_section_the_top_level_and_a_default() {
    for (line, text, expected) in [
        ("up", "", ""),
        ("up", "# only a comment\n", ""),
        ("up", "# a comment\n---\nmembers: 1\n", "--members=1"),
        ("up --members 3", "members: 1", ""),
        ("up --default members=1", "", "--members=1"),
        ("up --default members=1", "members: 3", "--members=3"),
        ("up", "members: 3\nup: {members: 5}\nnode:", "--members=5"),
        ("node", "node: {name: a, dir: b}\ncontrol: {name: c}", "--dir=b --name=a"),
        ("up", "control: {name: a}\nup:", ""),
        ("up", "tls-san: [a, b]", "--tls-san=a --tls-san=b"),
        ("up --tls-san c", "tls-san: [a, b]", ""),
        ("up", "seccomp-default: true", "--seccomp-default"),
        ("up", "seccomp-default: true\nup: {seccomp-default: false}", ""),
        ("up", "pod-max-pids: -1\neviction-hard: ''", "--eviction-hard= --pod-max-pids=-1"),
        ("up", "log-format: json", "--log-format=json"),
        ("--log-format text up", "log-format: json", ""),
        ("node", "node-name: a\ndir: b", "--dir=b --node-name=a"),
        ("node --name c", "node-name: a\ndir: b", "--dir=b"),
    ] {
        assert_eq!(added(line, text).as_deref(), Ok(expected), "{line}: {text}");
    }
}

#[test]
fn a_mistake_in_the_file_is_named_with_its_remedy() {
    for (command, text, expected) in [
        ("node", "maxPods: 5", "did you mean `max-pods`?"),
        ("node", "server: a", "did you mean `join`?"),
        ("up", "server: a", "its counterpart is `join`, of the command `node`"),
        ("up", "cluster-dns: a", "remove it, and see"),
        ("control", "https-listen-port: 1", "did you mean `api`?"),
        ("up", "registry: a=https://user:secret@b", "`registry` has an invalid value"),
        ("up", "registry: a=https://user:secret/c@b", "`registry` has an invalid value"),
        ("up", "registry: a=user:secret@b", "`registry` has an invalid value"),
        ("up", "node: {seccomp-default: true}", "does not read the section `node`"),
        ("up", "node-name: a", "run `rutter node`"),
        ("control", "contrl: {}", "did you mean `control`?"),
        ("control", "max-pods: 5", "the section `node:`"),
        ("up", "kubelet-arg: [max-pods=5]", "a key of its own"),
        ("up", "config: other", "`config` is not a setting"),
        ("up", "node: 3", "the section `node` is not a map"),
        ("up", "members: 2", "1, 3 or 5"),
        ("up", "event-ttl: 1s", "from 1m"),
        ("up", "service-node-port-range: 9-1", "a range of ports"),
        ("up", "members: [1]", "cannot have this list"),
        ("up", "members:", "has no value"),
        ("up", "dir: 1.10", "in quotes"),
        ("up", "seccomp-default: 1", "true or false"),
        ("up", "members: 1\nmembers: 3", "set twice"),
        ("up", "node-label: a\nnode-labels: b", "its other name"),
        ("up", "members: 1\n---\nnodes: 3", "several documents"),
        ("up", "members: [", "correct the YAML"),
    ] {
        let error = added(command, text).expect_err(text);
        assert!(error.starts_with('/') && error.contains(expected), "{text}: {error}");
        assert!(error.contains(": line ") && !error.contains("secret"), "{error}");
    }
}

#[test]
fn a_mistake_is_named_with_the_line_of_its_key() {
    for (text, expected) in [
        ("members: 1\nmaxPods: 3", ": line 2: `maxPods` is not a setting"),
        ("# a\n---\nmax-pods: 3\nup:\n  max-pods: x", ": line 5: `max-pods` has an invalid value"),
        ("members: 1\nlog-format: x", ": line 2: `log-format` has an invalid value: expected one"),
        ("max-pods: 5000", ": line 1: `max-pods` has an invalid value: it is not in 1..="),
        ("members: 1\nkube-reserved: x", ": line 2: `kube-reserved` has an invalid value"),
        ("members: 1\n\nup: 3", ": line 3: the section `up` is not a map"),
    ] {
        let error = added("up", text).expect_err(text);
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn no_key_repeats_a_value_that_it_refuses() {
    let program = with_optional_flags(&Cli::command());
    let mut refusals = 0;
    for command in COMMANDS {
        let reader = Reader { program: &program, command };
        for key in reader.flags(command).filter_map(Arg::get_long) {
            for value in ["Hunter2!", "hunter2", "a=Hunter2!", "Hunter2!,a"] {
                let Err(error) = reader.add(&mut Settings::new(), key, &Value::from(value)) else {
                    continue;
                };
                assert!(!error.to_string().contains("unter2"), "{key}: {error}");
                refusals += 1;
            }
        }
    }
    assert!(refusals > 100, "{refusals}");
}

#[test]
fn each_renamed_key_leads_to_a_flag() {
    for (key, _) in RENAMED_KEYS {
        let error = added("up", &format!("{key}: a")).expect_err(key);
        let mut counterparts = RENAMED_KEYS.iter().filter(|(name, _)| *name == key);
        assert!(counterparts.any(|(_, ours)| error.contains(&format!("`{ours}`"))), "{error}");
    }
}

/// A flag that merely sounds like a key of Kubernetes or k3s would do something else.
#[test]
fn the_suggestion_for_a_foreign_key_agrees_with_the_reference() {
    let program = Cli::command();
    let reference = include_str!("../../../docs/guides/operations/configuration.md");
    for row in reference.lines().filter(|line| line.starts_with("| `")) {
        let theirs = row.split('|').nth(1).expect("a row has a first cell");
        for key in theirs.split('`').skip(1).step_by(2) {
            for command in COMMANDS {
                let reader = Reader { program: &program, command };
                let next = reader.unknown(key).next;
                if reader.find(command, key).is_none()
                    && let Some(suggested) = next.strip_prefix("did you mean ")
                {
                    assert!(row.contains(suggested.trim_end_matches(['`', '?'])), "{key}: {next}");
                }
            }
        }
    }
}

#[test]
fn only_the_default_file_may_be_missing() {
    let run = |flag: &str| add_settings(&Cli::command(), vec!["up".into(), flag.into()]);
    assert!(run("--default-config=/none").is_ok());
    assert!(run("--config=/none").is_err());
}

/// A positional argument, a counter, or a flag with the name of a section could not be a key.
#[test]
fn the_file_can_set_every_flag() {
    let program = Cli::command();
    for command in COMMANDS {
        for flag in (Reader { program: &program, command }).flags(command) {
            assert!(flag.get_long().is_some_and(|name| !COMMANDS.contains(&name)), "{flag:?}");
            let action = flag.get_action();
            assert_matches!(action, ArgAction::Set | ArgAction::Append | ArgAction::SetTrue);
        }
    }
}

#[test]
fn each_unit_starts_with_the_file_and_with_its_variables() {
    let units = [
        include_str!("../../../tools/packaging/rutter.service"),
        include_str!("../../../tools/packaging/rutter-member.service"),
        include_str!("../../../tools/packaging/rutter-node.service"),
    ];
    for unit in units {
        let unit = unit.replace("\\\n", "").replace("${NAME}", "host").replace("${MEMBERS}", "1");
        let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=\"@BIN@/rutter\""));
        let line = line.expect("the unit starts rutter").replace("$FLAGS", "--log-format text");

        let old = added(&line, "").expect("starts");
        assert!(old.starts_with("--dir=/var/lib/rutter"), "{old}");
        assert!(old.ends_with("--name=host") || old.ends_with("--members=1"), "{old}");
        let new = added(&line, "dir: /data\nlog-format: json").expect("starts");
        assert!(new.starts_with("--dir=/data") && !new.contains("json"), "{new}");
    }
}
