//! Runs `docs/getting-started/machines.md` line by line. Each machine is a loopback address with
//! its own directory.

use crate::cluster::machines::Machines;
use crate::cluster::{rutter, text};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use testing::eventually;

/// The lines of the page's first block, without comments.
fn lines() -> Vec<String> {
    let block = include_str!("../../docs/getting-started/machines.md")
        .split("```")
        .nth(1)
        .expect("a block of commands");
    block
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect()
}

/// Runs the lines of the page.
struct Shell {
    machines: Machines,
    kubeconfig: PathBuf,
}

/// The addresses for the page's placeholders.
const ADDRESSES: &[(&str, &str)] = &[
    ("FIRST", "127.0.71.1"),
    ("SECOND", "127.0.71.2"),
    ("THIRD", "127.0.71.3"),
    ("ADDR", "127.0.71.4"),
];

impl Shell {
    /// The arguments of a line, with the placeholders replaced for the machine `name`.
    fn words(&self, line: &str, name: &str) -> Vec<String> {
        let home = self.machines.home(name).display().to_string();
        let mut line =
            line.replace("/var/lib/rutter-member", &home).replace("/var/lib/rutter-node", &home);
        for (word, address) in ADDRESSES {
            line = line.replace(word, address);
        }
        line.split_whitespace().skip(1).map(str::to_owned).collect()
    }

    /// Runs a command to completion and returns its output.
    fn ask(&self, line: &str) -> String {
        let mut command = self.machines.client(&rutter(), &self.kubeconfig);
        let output = self.machines.run("m1", command.args(self.words(line, "m1")));
        assert!(
            // `rutter status` fails until a new node is Ready.
            output.status.success() || output.status.code() == Some(5),
            "{line}: {}{}",
            text(&output.stdout),
            text(&output.stderr)
        );
        text(&output.stdout)
    }

    /// Starts a member or node and waits until it reports that it is serving.
    fn start(&mut self, line: &str, more: &[&str]) {
        let name = line.split_whitespace().skip_while(|word| *word != "--name").nth(1);
        let name = name.expect("a name");
        let words = self.words(line, name);
        self.machines.spawn(name, Command::new(rutter()).args(words).args(more));
        self.machines.await_serving(name);
    }

    /// Waits for `many` voters and returns their names and ids.
    fn voters(&self, many: usize) -> Vec<(String, u64)> {
        eventually("the expected members are voters", || {
            let list: Value =
                serde_json::from_str(&self.ask("rutter member list --output json")).expect("JSON");
            let members = list["members"].as_array().expect("members").iter();
            let voters = members.filter(|member| member["voter"] == true);
            let voters: Vec<(String, u64)> = voters
                .map(|member| {
                    (
                        member["name"].as_str().expect("a name").to_owned(),
                        member["id"].as_u64().expect("an id"),
                    )
                })
                .collect();
            (voters.len() == many).then_some(voters)
        })
    }
}

/// Follows printed join instructions: writes the token file and returns the `rutter control`
/// command for `name`.
fn join_command(shell: &Shell, text: &str, name: &str) -> String {
    let token =
        text.split("echo ").nth(1).and_then(|rest| rest.split(" >token)").next()).expect("a token");
    shell.machines.write_token(token);
    let command = text.split("  rutter control").nth(1).expect("a command");
    let lines: Vec<&str> = command.lines().take_while(|line| !line.trim().is_empty()).collect();
    let line = format!("rutter control{}", lines.join(" ").replace('\\', " "));
    line.replace("NAME", name).replace("DIR", "/var/lib/rutter-member")
}

#[test]
fn the_documented_commands_for_several_machines_work() {
    let mut shell = Shell { machines: Machines::new(0, &[]), kubeconfig: "none".into() };
    let lines = lines();
    assert!(lines.len() >= 11, "{lines:?}");
    for line in &lines {
        println!("{line}");
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["export", named] => {
                let path = named
                    .strip_prefix("KUBECONFIG=/var/lib/rutter-member/")
                    .expect("the founder's kubeconfig");
                shell.kubeconfig = shell.machines.home("m1").join(path);
                assert!(shell.kubeconfig.exists(), "{line}");
            }
            ["umask", "077"] => {}
            ["rutter", "token", .., ">token"] => {
                shell.machines.write_token(&shell.ask(line.trim_end_matches(" >token")));
            }
            ["rutter", "control", ..] => shell.start(line, &[]),
            ["rutter", "node", ..] => {
                // Use plain processes, so that the test does not change this machine's network.
                shell.start(line, &["--runtime", "process"]);
                eventually("the node is there", || {
                    let status: Value =
                        serde_json::from_str(&shell.ask("rutter status --output json"))
                            .expect("JSON");
                    status["nodes"][0]["name"] == "n1" && status["nodes"][0]["session"].is_object()
                });
            }
            ["rutter", "member", "list"] => {
                assert_eq!(shell.voters(3), [("m1".into(), 1), ("m2".into(), 2), ("m3".into(), 3)]);
                let list = shell.ask(line);
                assert!(
                    list.contains("127.0.71.3:6443") && list.contains("127.0.71.3:6543"),
                    "{list}"
                );
            }
            ["rutter", "member", "replace", name] => {
                shell.machines.kill(name);
                std::fs::remove_dir_all(shell.machines.home(name)).expect("its disk is lost");
                let printed = shell.ask(line);
                shell.start(&join_command(&shell, &printed, name), &[]);
                assert_eq!(shell.voters(3), [("m1".into(), 1), ("m2".into(), 2), ("m3".into(), 4)]);
            }
            ["rutter", "member", "remove", name] => {
                shell.ask(line);
                assert_eq!(shell.voters(2), [("m1".into(), 1), ("m2".into(), 2)]);
                assert_eq!(eventually("the process exits", || shell.machines.ended(name)), 3);
            }
            ["rutter", "member", "add"] => {
                let printed = shell.ask(line);
                shell.start(&join_command(&shell, &printed, "m4"), &[]);
                assert_eq!(shell.voters(3), [("m1".into(), 1), ("m2".into(), 2), ("m4".into(), 5)]);
            }
            _ => panic!("a line that the test does not know: {line}"),
        }
    }
}
