//! Runs `docs/getting-started/machines.md` line by line. Each machine is a loopback address with
//! its own directory.

use crate::cluster::{rutter, text};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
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

/// The processes of all machines.
struct Machines {
    dir: tempfile::TempDir,
    running: BTreeMap<String, Child>,
    kubeconfig: PathBuf,
}

/// The addresses for the page's placeholders.
const ADDRESSES: &[(&str, &str)] = &[
    ("FIRST", "127.0.71.1"),
    ("SECOND", "127.0.71.2"),
    ("THIRD", "127.0.71.3"),
    ("ADDR", "127.0.71.4"),
];

impl Machines {
    fn home(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The arguments of a line, with the placeholders replaced for the machine `name`.
    fn words(&self, line: &str, name: &str) -> Vec<String> {
        let home = self.home(name).display().to_string();
        let mut line =
            line.replace("/var/lib/rutter-member", &home).replace("/var/lib/rutter-node", &home);
        for (word, address) in ADDRESSES {
            line = line.replace(word, address);
        }
        line.split_whitespace().skip(1).map(str::to_owned).collect()
    }

    /// Runs a command to completion and returns its output.
    fn ask(&self, line: &str) -> String {
        let mut command = Command::new(rutter());
        command
            .args(self.words(line, "m1"))
            .env("KUBECONFIG", &self.kubeconfig)
            .current_dir(self.dir.path());
        let output = command.output().expect("rutter runs");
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
        let name = line
            .split("--name ")
            .nth(1)
            .and_then(|rest| rest.split(' ').next())
            .expect("a name")
            .to_owned();
        let printed = self.dir.path().join(format!("{name}.out"));
        let file = std::fs::File::create(&printed).expect("a file");
        let mut command = Command::new(rutter());
        command
            .args(self.words(line, &name))
            .args(more)
            .env_remove("KUBECONFIG")
            .stdin(Stdio::null());
        command.current_dir(self.dir.path());
        let child = command
            .stdout(file.try_clone().expect("a file"))
            .stderr(file)
            .spawn()
            .expect("the process starts");
        self.running.insert(name.clone(), child);
        eventually(&format!("{name} serves"), || {
            let printed = std::fs::read_to_string(&printed).unwrap_or_default();
            assert_eq!(self.ended(&name), None, "{line}: {printed}");
            (printed.contains("serves the API") || printed.contains("runs pods")).then_some(())
        });
    }

    /// Puts a token where `--token-file token` finds it.
    fn write_token(&self, token: &str) {
        assert!(token.starts_with("rutter."), "{token}");
        std::fs::write(self.dir.path().join("token"), token).expect("writes");
    }

    fn ended(&mut self, name: &str) -> Option<i32> {
        let status = self.running.get_mut(name)?.try_wait().expect("the child can be polled")?;
        Some(status.code().unwrap_or(-1))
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

    fn destroy(&mut self, name: &str) {
        let mut child = self.running.remove(name).expect("the process runs");
        child.kill().expect("the agent can be killed");
        child.wait().expect("the process exits");
        std::fs::remove_dir_all(self.home(name)).expect("its disk is lost");
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for (name, child) in &mut self.running {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
            if std::thread::panicking() {
                let printed = self.dir.path().join(format!("{name}.out"));
                eprintln!("--- {name}\n{}", std::fs::read_to_string(printed).unwrap_or_default());
            }
        }
    }
}

/// Follows printed join instructions: writes the token file and returns the `rutter control`
/// command for `name`.
fn join_command(machines: &Machines, text: &str, name: &str) -> String {
    let token =
        text.split("echo ").nth(1).and_then(|rest| rest.split(" >token)").next()).expect("a token");
    machines.write_token(token);
    let command = text.split("  rutter control").nth(1).expect("a command");
    let lines: Vec<&str> = command.lines().take_while(|line| !line.trim().is_empty()).collect();
    let line = format!("rutter control{}", lines.join(" ").replace('\\', " "));
    line.replace("NAME", name).replace("DIR", "/var/lib/rutter-member")
}

#[test]
fn the_documented_commands_for_several_machines_work() {
    let dir = tempfile::tempdir().expect("a directory");
    let kubeconfig = dir.path().join("none");
    let mut machines = Machines { dir, running: BTreeMap::new(), kubeconfig };
    let lines = lines();
    assert!(lines.len() >= 11, "{lines:?}");
    for line in &lines {
        println!("{line}");
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["export", named] => {
                let path = named
                    .strip_prefix("KUBECONFIG=/var/lib/rutter-member/")
                    .expect("the founder's kubeconfig");
                machines.kubeconfig = machines.home("m1").join(path);
                assert!(machines.kubeconfig.exists(), "{line}");
            }
            ["umask", "077"] => {}
            ["rutter", "token", .., ">token"] => {
                machines.write_token(&machines.ask(line.trim_end_matches(" >token")))
            }
            ["rutter", "control", ..] => machines.start(line, &[]),
            ["rutter", "node", ..] => {
                // Use plain processes, so that the test does not change this machine's network.
                machines.start(line, &["--runtime", "process"]);
                eventually("the node is there", || {
                    let status: Value =
                        serde_json::from_str(&machines.ask("rutter status --output json"))
                            .expect("JSON");
                    status["nodes"][0]["name"] == "n1" && status["nodes"][0]["session"].is_object()
                });
            }
            ["rutter", "member", "list"] => {
                assert_eq!(
                    machines.voters(3),
                    [("m1".into(), 1), ("m2".into(), 2), ("m3".into(), 3)]
                );
                let list = machines.ask(line);
                assert!(
                    list.contains("127.0.71.3:6443") && list.contains("127.0.71.3:6543"),
                    "{list}"
                );
            }
            ["rutter", "member", "replace", name] => {
                machines.destroy(name);
                let printed = machines.ask(line);
                machines.start(&join_command(&machines, &printed, name), &[]);
                assert_eq!(
                    machines.voters(3),
                    [("m1".into(), 1), ("m2".into(), 2), ("m3".into(), 4)]
                );
            }
            ["rutter", "member", "remove", name] => {
                machines.ask(line);
                assert_eq!(machines.voters(2), [("m1".into(), 1), ("m2".into(), 2)]);
                assert_eq!(eventually("the process exits", || machines.ended(name)), 3);
                machines.running.remove(name);
            }
            ["rutter", "member", "add"] => {
                let printed = machines.ask(line);
                machines.start(&join_command(&machines, &printed, "m4"), &[]);
                assert_eq!(
                    machines.voters(3),
                    [("m1".into(), 1), ("m2".into(), 2), ("m4".into(), 5)]
                );
            }
            _ => panic!("a line that the test does not know: {line}"),
        }
    }
}
