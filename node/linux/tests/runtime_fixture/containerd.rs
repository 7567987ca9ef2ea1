//! A private containerd with its own root, state, socket and pod network. Needs root, and the
//! programs of Debian's packages `containerd` and `containernetworking-plugins`.
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use testing::{Need, eventually_async, require};

/// A local pause image, because tests have no registry.
const PAUSE: &str = "localhost/pause:test";

pub(crate) struct Containerd {
    dir: PathBuf,
    bridge: String,
    child: Child,
}

impl Containerd {
    /// Reports the test as skipped unless the machine can run containerd.
    pub(crate) fn is_supported() -> bool {
        require(&[
            Need::Containers,
            Need::Program("containerd"),
            Need::Program("ctr"),
            testing::CNI_PLUGINS,
            Need::Busybox,
        ])
    }

    /// With `network` it gets a CNI configuration; otherwise the test must write one.
    pub(crate) async fn start(dir: &Path, network: bool) -> Result<Self, String> {
        Self::start_with_options(dir, network, "SystemdCgroup = false").await
    }

    /// `runc_options` are lines of TOML.
    pub(crate) async fn start_with_options(
        dir: &Path,
        network: bool,
        runc_options: &str,
    ) -> Result<Self, String> {
        let bridge = format!("rc{}", std::process::id());
        let describe = |error: std::io::Error| error.to_string();
        std::fs::create_dir_all(dir.join("cni")).map_err(describe)?;
        if network {
            let network = serde_json::json!({
                "cniVersion": "0.4.0", "name": "test",
                "plugins": [{
                    "type": "bridge", "bridge": bridge, "isGateway": true,
                    "ipam": {
                        "type": "host-local", "dataDir": dir.join("ipam"),
                        "ranges": [[{"subnet": "10.244.201.0/24"}]],
                    },
                }],
            });
            std::fs::write(dir.join("cni/10-test.conflist"), network.to_string())
                .map_err(describe)?;
        }
        std::fs::write(dir.join("config.toml"), config(dir, runc_options)).map_err(describe)?;
        let log = std::fs::File::create(dir.join("containerd.log")).map_err(describe)?;
        let child = Command::new("containerd")
            .arg("--config")
            .arg(dir.join("config.toml"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .map_err(describe)?;
        let containerd = Self { dir: dir.to_owned(), bridge, child };
        eventually_async("containerd starts", async || containerd.ctr(&["version"])).await;
        for (file, name, command) in [
            ("busybox", super::IMAGE, &["/bin/sh"][..]),
            ("pause", PAUSE, &["/bin/busybox", "sleep", "1000000"]),
        ] {
            let archive = dir.join(file).with_extension("tar");
            super::busybox_with_command(&archive, name, command)?;
            containerd.import(&archive)?;
        }
        Ok(containerd)
    }

    pub(crate) fn import(&self, archive: &Path) -> Result<(), String> {
        self.ctr(&["images", "import", &archive.display().to_string()])
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.dir.join("containerd.sock")
    }

    /// The process that holds the namespaces of a sandbox.
    #[allow(dead_code, reason = "each test file uses its part")]
    pub(crate) fn process(&self, sandbox: &str) -> Option<u32> {
        let output = Command::new("ctr")
            .arg("-a")
            .arg(self.socket())
            .args(["-n", "k8s.io", "tasks", "ls"])
            .output()
            .ok()?;
        let output = String::from_utf8_lossy(&output.stdout).into_owned();
        let rows = output.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        rows.into_iter().find(|fields| fields.first() == Some(&sandbox))?.get(1)?.parse().ok()
    }

    fn ctr(&self, args: &[&str]) -> Result<(), String> {
        let output = Command::new("ctr")
            .arg("-a")
            .arg(self.socket())
            .args(["-n", "k8s.io"])
            .args(args)
            .output();
        let output = output.map_err(|error| error.to_string())?;
        match output.status.success() {
            true => Ok(()),
            false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }
}

impl Drop for Containerd {
    fn drop(&mut self) {
        // Kill the tasks of a failed test first: their shims would outlive containerd.
        let tasks = Command::new("ctr")
            .arg("-a")
            .arg(self.socket())
            .args(["-n", "k8s.io", "tasks", "ls", "-q"])
            .output();
        for task in
            String::from_utf8_lossy(&tasks.map(|output| output.stdout).unwrap_or_default()).lines()
        {
            let _ = self.ctr(&["tasks", "rm", "-f", task]);
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = Command::new("ip").args(["link", "del", &self.bridge]).output();
    }
}

/// Sets `restrict_oom_score_adj`, without which sandboxes need the capability to lower the OOM
/// score.
fn config(dir: &Path, runc_options: &str) -> String {
    let dir = dir.display();
    format!(
        r#"version = 2
root = "{dir}/root"
state = "{dir}/state"
oom_score = 0
disabled_plugins = [
  "io.containerd.snapshotter.v1.btrfs",
  "io.containerd.snapshotter.v1.aufs",
  "io.containerd.snapshotter.v1.zfs",
  "io.containerd.snapshotter.v1.devmapper",
]
[grpc]
  address = "{dir}/containerd.sock"
[ttrpc]
  address = "{dir}/containerd.sock.ttrpc"
[plugins."io.containerd.internal.v1.opt"]
  path = "{dir}/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{PAUSE}"
  stream_server_address = "127.0.0.1"
  stream_server_port = "0"
  disable_apparmor = true
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".containerd]
    snapshotter = "overlayfs"
    default_runtime_name = "runc"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
      runtime_type = "io.containerd.runc.v2"
      [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
        {runc_options}
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "{dir}/cni"
"#
    )
}
