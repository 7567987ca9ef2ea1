//! Runs the commands of `docs/guides/debugger/changes.md` on a real cluster, with stock kubectl.

use crate::cluster::{Cluster, any_kubectl, rutter, text};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

const PAGE: &str = include_str!("../../docs/guides/debugger/changes.md");

/// A shell in which kubectl has the cluster in `~/.kube/config`, and finds the plug-in.
fn shell(cluster: &Cluster, line: &str) -> Command {
    let home = cluster.dir();
    let mut command = Command::new("sh");
    command.arg("-c").arg(format!("exec {line} 2>&1")).current_dir(home).env("HOME", home);
    command.env("PATH", format!("{}/bin:/usr/bin:/bin", home.display())).env_remove("KUBECONFIG");
    if line.starts_with("rutter") {
        command.env("KUBECONFIG", cluster.kubeconfig());
    }
    command
}

/// The words of a text, with `N` for each revision and time.
fn normalize(text: &str) -> String {
    let word = |word: &str| {
        let is_variable = word.starts_with(|first: char| first.is_ascii_digit()) && word.len() > 1;
        if is_variable { "N".to_owned() } else { word.to_owned() }
    };
    text.split_whitespace().map(word).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_page_about_changes_is_true() {
    let cluster = Cluster::start(21_943, &["--members", "1", "--nodes", "0"]);
    let home = cluster.dir();
    for (target, link) in [
        (rutter(), "bin/rutter"),
        (rutter(), "bin/kubectl-rutter"),
        (any_kubectl(), "bin/kubectl"),
        (cluster.kubeconfig(), ".kube/config"),
    ] {
        let link = home.join(link);
        std::fs::create_dir_all(link.parent().expect("a folder")).expect("a folder");
        symlink(target, link).expect("a link");
    }
    cluster.kubectl(&["create", "clusterrolebinding", "bob", "--clusterrole=edit", "--user=bob"]);

    let blocks = PAGE.split("```console").skip(1).filter_map(|rest| rest.split("```").next());
    let steps: Vec<_> = blocks.flat_map(|block| block.split("\n$ ").skip(1)).collect();
    assert!(steps.len() > 10);
    for (line, want) in steps.iter().filter_map(|step| step.split_once('\n')) {
        let printed = text(&shell(&cluster, line).output().expect("a shell runs").stdout);
        let have = normalize(&printed);
        let want = normalize(want);
        let matches = match want.split_once("...") {
            Some((start, end)) => have.starts_with(start) && have.ends_with(end),
            None => have == want,
        };
        assert!(matches, "$ {line}\n{printed}");
    }

    // Each change appears once and in order, and a value cannot control the terminal.
    let mut follow = shell(&cluster, "timeout 60 kubectl rutter log -A cm/web --limit 1 --follow");
    let mut follow = follow.stdout(Stdio::piped()).spawn().expect("a shell runs");
    let lines = BufReader::new(follow.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    let mut lines = lines.filter(|line| line.contains("default"));
    assert!(lines.next().expect("the last change").ends_with("tier: added front"));
    for (value, shown) in [("\\u001b[2J", "fast -> \"\\u001b[2J\""), ("good", " -> good")] {
        let patch = format!(r#"{{"data": {{"MODE": "{value}"}}}}"#);
        cluster.kubectl(&["patch", "configmap", "web", "-p", &patch]);
        let line = lines.next().expect("a change");
        assert!(line.ends_with(shown), "{line}");
    }
    let pid = nix::unistd::Pid::from_raw(follow.id().cast_signed());
    nix::sys::signal::kill(pid, nix::sys::signal::SIGTERM).expect("it runs");
    follow.wait().expect("it ends");
}
