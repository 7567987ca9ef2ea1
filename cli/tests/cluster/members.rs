//! Founds a cluster of unsupervised members and agents, and runs its clients.
use super::machines::Machines;
use super::{any_kubectl, json_output, rutter, text};
use model::ip_family::join_host_port;
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use testing::eventually;

/// Runs a system tool such as `mount`. Returns its standard error if it fails.
pub(crate) fn tool(line: &[&str]) -> Result<(), String> {
    let output = Command::new(line[0])
        .args(&line[1..])
        .output()
        .map_err(|error| format!("{line:?}: {error}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{line:?}: {}", text(&output.stderr)))
    }
}

impl Machines {
    /// m1 founds, m2 and m3 join.
    pub(crate) fn found(&mut self) {
        self.begin("m1", &["--found"]);
        for name in ["m2", "m3"] {
            self.join(name, "m1");
        }
    }

    /// Adds a new member through the member `by`.
    pub(crate) fn join(&mut self, name: &str, by: &str) {
        let made = self.rutter(by, &["token", "--role", "member"]);
        self.join_with(name, by, &made);
    }

    /// Adds a new member through `by`, with the token in the given response.
    pub(crate) fn join_with(&mut self, name: &str, by: &str, made: &Value) {
        let token = self.write_token(made["token"].as_str().expect("a token"));
        self.begin(name, &["--join", &self.link(by), token]);
    }

    /// Starts a new agent on `host`. It knows the `members`.
    pub(crate) fn join_node(&mut self, host: &str, members: &[&str], flags: &[&str]) {
        let made = self.rutter(members[0], &["token", "--role", "node"]);
        let token = self.write_token(made["token"].as_str().expect("a token"));
        let links = Vec::from_iter(members.iter().map(|member| self.link(member))).join(",");
        self.nodes.insert(host.to_owned());
        self.serve(host, &[&["node", "--join", &links, token], flags].concat());
    }

    /// Saves a join token, and returns the flag that passes it.
    pub(crate) fn write_token(&self, token: &str) -> &'static str {
        assert!(token.starts_with("rutter."), "{token}");
        std::fs::write(self.home("token"), token).expect("writes");
        "--token-file=token"
    }

    pub(crate) fn link(&self, name: &str) -> String {
        self.address(name, 100)
    }

    fn address(&self, name: &str, offset: u16) -> String {
        if self.topology.has_hosts() {
            return join_host_port(self.topology.address(name), 6443 + offset);
        }
        let number: u16 = name[1..].parse().expect("a number");
        format!("127.0.0.1:{}", self.port + number + offset)
    }

    pub(crate) fn config(&self, name: &str) -> PathBuf {
        self.home(name).join("admin.kubeconfig")
    }

    /// Mounts a file system at the member's directory until `self` is dropped.
    pub(crate) fn mount(&mut self, name: &str, line: &[&str]) -> Result<(), String> {
        let home = self.home(name);
        std::fs::create_dir_all(&home).expect("a directory");
        tool(&[&["mount"], line, &[&home.display().to_string()]].concat())?;
        self.mounts.push(home);
        Ok(())
    }

    pub(crate) fn begin(&mut self, name: &str, begin: &[&str]) {
        self.start_with(name, begin);
        self.await_ready(name);
    }

    pub(crate) fn start(&mut self, name: &str) {
        self.start_with(name, &[]);
    }

    fn start_with(&mut self, name: &str, begin: &[&str]) {
        let mut command = Command::new(rutter());
        command.args(["control", "--name", name, "--dir"]).arg(self.home(name));
        command.args(["--api", &self.address(name, 0), "--link", &self.link(name)]);
        self.spawn(name, command.args(&self.flags).args(begin));
    }

    pub(crate) fn await_ready(&mut self, name: &str) {
        let config = self.config(name);
        eventually(&format!("{name} is ready"), || {
            let ended = self.ended(name);
            assert!(ended.is_none(), "{name} ended with {ended:?}: {}", self.printed(name));
            config.exists()
                && self.try_kubectl(name, &["get", "--raw", "/readyz"], "").status.success()
        });
    }

    /// Waits for the member to exit with the expected code and exactly one error line, and returns
    /// that line.
    pub(crate) fn await_failure(&mut self, name: &str, expected: i32) -> String {
        let code = eventually(&format!("{name} ends"), || self.ended(name));
        let printed = self.printed(name);
        assert_eq!(code, expected, "{printed}");
        let mut errors = printed.lines().filter(|line| line.starts_with("rutter: "));
        let line = errors.next().expect("an error is printed").to_owned();
        let more = errors.next();
        assert_eq!(more, None, "one line");
        line
    }

    /// Creates `count` ConfigMaps of `bytes` each through `by`, and returns the acknowledged names.
    pub(crate) fn create(&self, by: &str, prefix: &str, count: usize, bytes: usize) -> Vec<String> {
        let item = |number: usize| {
            json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"name": format!("{prefix}-{number}")},
                "data": {"v": random_text(bytes)},
            })
        };
        let list = json!({
            "apiVersion": "v1", "kind": "List", "items": (0..count).map(item).collect::<Vec<_>>(),
        });
        let output = self.try_kubectl(
            by,
            &["create", "--validate=false", "-f", "-", "-o", "name"],
            &list.to_string(),
        );
        text(&output.stdout)
            .lines()
            .map(|line| line.trim_start_matches("configmap/").to_owned())
            .collect()
    }

    /// The names of all ConfigMaps, listed through `by`.
    pub(crate) fn names(&self, by: &str) -> Vec<String> {
        let output = self.try_kubectl(by, &["get", "configmaps", "-o", "name"], "");
        assert!(output.status.success(), "{}", text(&output.stderr));
        text(&output.stdout)
            .lines()
            .map(|line| line.trim_start_matches("configmap/").to_owned())
            .collect()
    }

    pub(crate) fn try_kubectl(&self, by: &str, arguments: &[&str], input: &str) -> Output {
        let mut command = self.client(&any_kubectl(), &self.config(by));
        command.args(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = self.topology.run(by, || command.spawn()).expect("kubectl runs");
        // kubectl may exit before it reads all input; its output then has the error.
        let _ = child.stdin.take().expect("the stream is piped").write_all(input.as_bytes());
        child.wait_with_output().expect("kubectl ends")
    }

    /// Runs a `rutter` command against `by` and returns its JSON output.
    pub(crate) fn rutter(&self, by: &str, arguments: &[&str]) -> Value {
        json_output(arguments, &self.try_rutter(by, arguments))
    }

    pub(crate) fn try_rutter(&self, by: &str, arguments: &[&str]) -> Output {
        let mut command = self.client(&rutter(), &self.config(by));
        self.run(
            by,
            command.args(arguments).args(["--output=json", "--kubeconfig"]).arg(self.config(by)),
        )
    }

    /// Waits until `count` members are healthy and have the same hash at the same revision. Returns
    /// that revision and hash.
    pub(crate) fn agree(&self, by: &str, count: usize) -> (u64, String) {
        eventually("the members agree", || {
            let output = self.try_rutter(by, &["status"]);
            let status: Value = serde_json::from_slice(&output.stdout).ok()?;
            let members = status["members"].as_array()?;
            let of = |member: &Value| {
                Some((member["hashRevision"].as_u64()?, member["hash"].as_str()?.to_owned()))
            };
            let states: Vec<_> = members.iter().map(of).collect::<Option<_>>()?;
            let healthy = members
                .iter()
                .all(|member| member["health"] == "healthy" && member["voter"] == true);
            let same = states.iter().all(|state| *state == states[0]);
            assert!(
                same || states.iter().any(|state| state.0 != states[0].0),
                "they differ: {status}"
            );
            (members.len() == count && healthy && same).then(|| states[0].clone())
        })
    }
}

/// Runs `rutter replay` and returns its JSON output or its error.
pub(crate) fn replay(home: &Path, more: &[&str]) -> Result<Value, String> {
    let mut command = Command::new(rutter());
    command.args(["replay", "--output", "json", "--dir"]).arg(home).args(more);
    let output = command.output().expect("rutter runs");
    if output.status.success() {
        Ok(serde_json::from_slice(&output.stdout).expect("JSON"))
    } else {
        Err(text(&output.stderr))
    }
}

/// Text of this length that a member can hardly compress, so that its log grows as a test expects.
fn random_text(bytes: usize) -> String {
    let random: Vec<u8> = (0..bytes.div_ceil(8)).flat_map(|_| rt::random().to_le_bytes()).collect();
    let mut text = api::format::base64::encode(&random);
    text.truncate(bytes);
    text
}
