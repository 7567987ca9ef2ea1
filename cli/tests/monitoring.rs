//! The alert rules and their runbooks, and what `rutter status`, the metrics and the members'
//! output say when members die.
use crate::cluster::machines::Machines;
use crate::cluster::text;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use testing::{Need, eventually, require};

fn file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn rules() -> Vec<Value> {
    let bytes = std::fs::read(file("tools/prometheus/rules.yaml")).expect("the file exists");
    let rules = api::codec::yaml::parse(&bytes).expect("YAML").value;
    let groups = rules["groups"].as_array().expect("a list").iter();
    groups.flat_map(|group| group["rules"].as_array().expect("a list").clone()).collect()
}

#[test]
fn promtool_accepts_the_rules_and_their_tests_pass() {
    if !require(&[Need::Program("promtool")]) {
        return;
    }
    for line in [["check", "rules", "rules.yaml"], ["test", "rules", "rules-test.yaml"]] {
        let output =
            Command::new("promtool").args(line).current_dir(file("tools/prometheus")).output();
        let output = output.expect("promtool runs");
        assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));
    }
}

#[test]
fn each_rule_has_a_runbook_and_a_test() {
    let read = |path| std::fs::read_to_string(file(path)).expect("the file exists");
    let page = read("docs/guides/operations/runbooks.md");
    let tests = read("tools/prometheus/rules-test.yaml");
    let rules = rules();
    let names: Vec<_> = rules.iter().map(|rule| rule["alert"].as_str().expect("a name")).collect();
    let headings: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("## ")).collect();
    assert_eq!(headings, names);
    for (rule, name) in rules.iter().zip(names) {
        let runbook = format!("docs/guides/operations/runbooks.md#{}", name.to_lowercase());
        assert_eq!(rule["annotations"]["runbook"], runbook);
        assert!(tests.contains(&format!("\"{name}\"")), "no test makes {name} fire");
    }
}

fn metrics(members: &Machines, name: &str) -> String {
    text(&members.try_kubectl(name, &["get", "--raw", "/metrics"], "").stdout)
}

/// Asserts that the page declares each metric that a rule or the documentation names.
fn assert_metrics_exist(page: &str) {
    let documented =
        std::fs::read_to_string(file("docs/guides/operations/monitoring.md")).expect("exists");
    let expressions: String = rules().iter().map(|rule| format!("{} ", rule["expr"])).collect();
    let all = expressions + &documented;
    let words = all.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let prefixes = ["rutter_", "apiserver_", "workqueue_", "process_"];
    for word in words.filter(|word| prefixes.iter().any(|prefix| word.starts_with(prefix))) {
        // A command on the page may search for a bare prefix.
        if prefixes.contains(&word) {
            continue;
        }
        let family = word.strip_suffix("_bucket").unwrap_or(word);
        assert!(page.contains(&format!("# TYPE {family} ")), "no member serves {word}");
    }
}

/// Waits until `rutter status` reports exactly these problems, and returns its output.
fn await_problems(members: &Machines, by: &str, expected: &[&str]) -> Value {
    eventually(&format!("the problems are {expected:?}"), || {
        let output = members.try_rutter(by, &["status"]);
        let status: Value = serde_json::from_slice(&output.stdout).ok()?;
        let problems = status["problems"].as_array()?;
        assert_eq!(output.status.code(), Some(if problems.is_empty() { 0 } else { 5 }));
        problems.iter().map(|problem| &problem["name"]).eq(expected).then_some(status)
    })
}

#[test]
fn dead_members_show_in_the_status_the_metrics_and_the_output() {
    let mut members = Machines::new(23_130, &[]);
    members.found();
    await_problems(&members, "m1", &[]);
    assert_metrics_exist(&metrics(&members, "m1"));

    members.kill("m3");
    let status = await_problems(&members, "m1", &["member-down"]);
    assert!(status["problems"][0]["remedy"].to_string().contains("rutter member replace m3"));
    let any = |members: &Machines, read: fn(&Machines, &str) -> String, wanted: &str| {
        let has = |name: &&str| read(members, name).contains(wanted);
        eventually(wanted, || ["m1", "m2"].iter().any(has));
    };
    any(&members, metrics, "rutter_peer_up{peer=\"m3\"} 0\n");
    any(&members, Machines::printed, "a member has stopped answering");
    members.start("m3");
    any(&members, Machines::printed, "a member answers again");

    // The survivor remembers its leader, also after a restart.
    let leader = await_problems(&members, "m1", &[])["leader"].take();
    let survivor = if leader == "m2" { "m3" } else { "m2" };
    for name in ["m1", "m2", "m3"].into_iter().filter(|name| *name != survivor) {
        members.kill(name);
    }
    members.kill(survivor);
    members.start(survivor);
    let status = await_problems(&members, survivor, &["no-quorum", "member-down", "member-down"]);
    assert_eq!(status["leader"], Value::Null);
    assert!(metrics(&members, survivor).contains("\nrutter_has_leader 0\n"));
}
