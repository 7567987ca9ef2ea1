//! Test support: three unsupervised member processes without nodes, for tests that break a member's
//! disk.
use super::{any_kubectl, rutter, text};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use testing::{TIMEOUT, eventually};

pub(crate) struct Members {
    pub(crate) dir: tempfile::TempDir,
    port: u16,
    flags: Vec<String>,
    running: BTreeMap<String, Child>,
    mounts: Vec<PathBuf>,
}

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

impl Members {
    /// Starts nothing yet, so that a test can first mount a member's directory.
    pub(crate) fn new(port: u16, flags: &[&str]) -> Self {
        let flags = flags.iter().map(|text| (*text).to_owned()).collect();
        let dir = tempfile::tempdir().expect("a directory");
        Self { dir, port, flags, running: BTreeMap::new(), mounts: Vec::new() }
    }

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
        let path = self.dir.path().join(format!("{name}.token"));
        std::fs::write(&path, made["token"].as_str().expect("a token")).expect("writes");
        let path = path.display().to_string();
        self.begin(name, &["--join", &self.address(by, 100), "--token-file", &path]);
    }

    pub(crate) fn home(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn config(&self, name: &str) -> PathBuf {
        self.home(name).join("admin.kubeconfig")
    }

    fn address(&self, name: &str, offset: u16) -> String {
        let number: u16 = name[1..].parse().expect("a number");
        format!("127.0.0.1:{}", self.port + number + offset)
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

    fn output_path(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("{name}.out"))
    }

    fn start_with(&mut self, name: &str, begin: &[&str]) {
        let printed = std::fs::File::create(self.output_path(name)).expect("a file");
        let child = Command::new(rutter())
            .args([
                "control",
                "--name",
                name,
                "--api",
                &self.address(name, 0),
                "--link",
                &self.address(name, 100),
            ])
            .arg("--dir")
            .arg(self.home(name))
            .args(&self.flags)
            .args(begin)
            .stdin(Stdio::null())
            .stdout(printed.try_clone().expect("a file"))
            .stderr(printed)
            .spawn()
            .expect("the process starts");
        assert!(self.running.insert(name.to_owned(), child).is_none(), "{name} runs already");
    }

    pub(crate) fn await_ready(&mut self, name: &str) {
        let config = self.config(name);
        eventually(&format!("{name} is ready"), || {
            let ended = self.ended(name);
            assert!(ended.is_none(), "{name} ended with {ended:?}: {}", self.printed(name));
            let ready = config.exists()
                && self.try_kubectl(name, &["get", "--raw", "/readyz"], "").status.success();
            ready
        });
    }

    /// The exit code, if the member has exited.
    pub(crate) fn ended(&mut self, name: &str) -> Option<i32> {
        let status = self.running.get_mut(name)?.try_wait().expect("the child can be polled")?;
        self.running.remove(name);
        Some(status.code().unwrap_or(-1))
    }

    /// Waits for the member to exit with the expected code and exactly one error line, and returns
    /// that line.
    pub(crate) fn await_failure(&mut self, name: &str, expected: i32) -> String {
        let code = eventually(&format!("{name} ends"), || self.ended(name));
        let printed = self.printed(name);
        assert_eq!(code, expected, "{printed}");
        let mut errors = printed.lines().filter(|line| line.starts_with("rutter: "));
        let (line, more) = (errors.next().expect("an error is printed").to_owned(), errors.next());
        assert_eq!(more, None, "one line");
        line
    }

    pub(crate) fn printed(&self, name: &str) -> String {
        let path = self.output_path(name);
        if path.is_file() {
            std::fs::read_to_string(path).unwrap_or_default()
        } else {
            String::new()
        }
    }

    pub(crate) fn pid(&self, name: &str) -> nix::unistd::Pid {
        nix::unistd::Pid::from_raw(i32::try_from(self.running[name].id()).expect("a pid"))
    }

    /// Stops the member with SIGKILL or SIGTERM.
    pub(crate) fn stop(&mut self, name: &str, kill: bool) {
        let mut child = self.running.remove(name).expect("the process runs");
        let pid = nix::unistd::Pid::from_raw(i32::try_from(child.id()).expect("a pid"));
        let signal = if kill {
            nix::sys::signal::Signal::SIGKILL
        } else {
            nix::sys::signal::Signal::SIGTERM
        };
        nix::sys::signal::kill(pid, signal).expect("the process exists");
        let status = child.wait().expect("the process exits");
        assert!(kill || status.success(), "{name}: {status}: {}", self.printed(name));
    }

    /// Creates `count` ConfigMaps of `bytes` each through `by`, and returns the acknowledged names.
    pub(crate) fn create(&self, by: &str, prefix: &str, count: usize, bytes: usize) -> Vec<String> {
        let item = |number: usize| {
            json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"name": format!("{prefix}-{number}")},
                "data": {"v": format!("{number:0bytes$}")},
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
        let mut command = Command::new("timeout");
        command.arg(TIMEOUT.as_secs().to_string()).arg(any_kubectl()).args(arguments);
        command.env("KUBECONFIG", self.config(by)).env("HOME", self.dir.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("kubectl runs");
        // kubectl may exit before it reads all input; its output then has the error.
        let _ = child.stdin.take().expect("the stream is piped").write_all(input.as_bytes());
        child.wait_with_output().expect("kubectl ends")
    }

    /// Runs a `rutter` command against `by` and returns its JSON output.
    pub(crate) fn rutter(&self, by: &str, arguments: &[&str]) -> Value {
        let output = self.try_rutter(by, arguments);
        assert!(
            output.status.success(),
            "rutter {arguments:?}: {}{}",
            text(&output.stdout),
            text(&output.stderr)
        );
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    pub(crate) fn try_rutter(&self, by: &str, arguments: &[&str]) -> Output {
        let mut command = Command::new(rutter());
        command.args(arguments).args(["--output", "json", "--kubeconfig"]).arg(self.config(by));
        command.current_dir(self.dir.path()).output().expect("rutter runs")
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

impl Drop for Members {
    fn drop(&mut self) {
        for (name, mut child) in std::mem::take(&mut self.running) {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
            if std::thread::panicking() {
                eprintln!("--- {name}\n{}", self.printed(&name));
            }
        }
        for home in &self.mounts {
            // Best effort.
            let _ = tool(&["umount", "-l", &home.display().to_string()]);
        }
    }
}
