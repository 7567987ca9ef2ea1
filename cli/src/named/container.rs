//! The container of a named cluster. It has no state: each start makes a new one on the cluster's
//! volume.
use super::engine::Engine;
use super::slot::{HTTP_OFFSET, HTTPS_OFFSET, REGISTRY_OFFSET, RELAY_OFFSET};
use super::{NamedCluster, unwritable};
use crate::failure::Failure;
use crate::os::machine;
use api::format::shell;
use rt::durable::{self, Readers};
use std::process::{Command, ExitStatus};

/// The image of `make dist`.
const IMAGE: &str = concat!("localhost/rutter-cluster:", env!("CARGO_PKG_VERSION"));
/// The variable that the image sets.
const VARIABLE: &str = "RUTTER_CONTAINER";
const DATA_DIR: &str = "/var/lib/rutter";
const LABEL: &str = "dev.rutter.cluster";
/// The node pulls images as the user's machine does.
const PROXY_VARIABLES: [&str; 6] =
    ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"];
/// Docker 20 refuses `--privileged` if it lacks a capability itself, as it does inside some virtual
/// machines and containers. These rights are enough for a node.
const SINGLE_RIGHTS: [&str; 12] = [
    "--cap-add=SYS_ADMIN",
    "--cap-add=NET_ADMIN",
    "--cap-add=SYS_PTRACE",
    "--cap-add=SYS_NICE",
    "--cap-add=SYS_TIME",
    "--cap-add=IPC_LOCK",
    "--cap-add=DAC_READ_SEARCH",
    "--cap-add=NET_RAW",
    "--security-opt=seccomp=unconfined",
    "--security-opt=apparmor=unconfined",
    "--security-opt=systempaths=unconfined",
    "--device-cgroup-rule=a *:* rwm",
];

#[derive(Clone, Copy)]
pub(crate) struct ClusterContainer<'c> {
    pub(crate) cluster: &'c NamedCluster,
    pub(crate) engine: Engine,
}

/// Whether this process runs in the container of a cluster.
pub(crate) fn is_inside() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

impl<'c> ClusterContainer<'c> {
    /// `None` for a cluster on this machine.
    pub(crate) fn of(cluster: &'c NamedCluster) -> Option<Self> {
        Some(Self { cluster, engine: cluster.record.engine? })
    }

    pub(crate) fn is_running(self) -> Result<bool, Failure> {
        Ok(self.find("--filter=status=running")?.is_some())
    }

    /// Starts a container that runs `rutter up` with these arguments. The cluster must have none.
    pub(crate) fn start(self, arguments: &[String]) -> Result<(), Failure> {
        let image = self.cluster.record.image.as_deref().unwrap_or(IMAGE);
        let is_local = image.starts_with("localhost/");
        let mut options = self.options();
        options.extend(is_local.then(|| "--pull=never".into()));
        let run = |rights: &[&str]| {
            let options = options.iter().map(String::as_str).chain(rights.iter().copied());
            let line = options.chain(["--", image]).chain(arguments.iter().map(String::as_str));
            self.engine.run(&Vec::from_iter(line)).map(drop)
        };
        let is_limited = self.engine == Engine::Docker && machine::lacks_capabilities();
        let result = match run(if is_limited { &SINGLE_RIGHTS } else { &["--privileged"] }) {
            // The engine has only this text for the refusal.
            Err(failure) if failure.what.contains("unable to apply caps") => {
                self.remove()?;
                run(&SINGLE_RIGHTS)
            }
            result => result,
        };
        result.map_err(|failure| self.obstacle(is_local.then_some(image)).unwrap_or(failure))
    }

    /// The usual reasons for which a container is not even created.
    fn obstacle(self, local_image: Option<&str>) -> Option<Failure> {
        let name = self.cluster.context();
        let program = self.engine.program();
        if let Some(image) = local_image.filter(|image| !self.engine.has_image(image)) {
            return Some(Failure::new(
                format!("{program} has no image {image}"),
                format!("run `{program} load -i` with the file .cluster.tar of `make dist`"),
            ));
        }
        let exists = self.engine.run(&["container", "inspect", "--format={{.Id}}", &name]).is_ok();
        (exists && self.find("--all").ok()?.is_none()).then(|| {
            let what = format!("{program} has a container {name} that is not this cluster's");
            Failure::new(what, "choose another --name, or remove that container")
        })
    }

    /// Stops the container, and with it all pods, and removes it. The volume stays.
    pub(crate) fn remove(self) -> Result<(), Failure> {
        let Some(id) = self.find("--all")? else { return Ok(()) };
        self.engine.run(&["stop", &id])?;
        self.engine.run(&["rm", "--force", &id]).map(drop)
    }

    pub(crate) fn remove_volume(self) -> Result<(), Failure> {
        let filter = format!("--filter=name={}", self.volume());
        if self.engine.run(&["volume", "ls", "--quiet", &filter])?.is_empty() {
            return Ok(());
        }
        self.engine.run(&["volume", "rm", &self.volume()]).map(drop)
    }

    /// Copies the kubeconfig to the cluster's directory. Its port is the same on both sides.
    pub(crate) fn copy_kubeconfig(self) -> Result<(), Failure> {
        let path = format!("{DATA_DIR}/kubeconfig");
        let text = self.engine.run(&["exec", &self.cluster.context(), "cat", &path])? + "\n";
        durable::write(&self.cluster.dir.join("kubeconfig"), text.as_bytes(), Readers::Owner)
            .map_err(|error| unwritable(&self.cluster.dir, &error))
    }

    /// The command that prints the container's output until it stops.
    pub(crate) fn follow_output(self) -> Command {
        self.engine.command(&["logs", "--follow", &self.cluster.context()])
    }

    /// The command that runs `rutter` with these arguments inside, with this standard input.
    pub(crate) fn rutter(self, arguments: &[String]) -> Result<Command, Failure> {
        if !self.is_running()? {
            let up = shell::Command::new("rutter up --detach --name").word(&self.cluster.name);
            let what = format!("the container of the cluster {} does not run", self.cluster.name);
            return Err(Failure::new(what, format!("start it with `{up}`")));
        }
        let name = self.cluster.context();
        let mut command = self.engine.command(&["exec", "--interactive", &name, "rutter"]);
        command.args(arguments);
        Ok(command)
    }

    /// Runs a command of `rutter`, which prints its own result and its own failure.
    pub(crate) fn run_to_end(self, command: &mut Command) -> Result<(), Failure> {
        let status: ExitStatus =
            command.status().map_err(|error| self.engine.not_started(&error))?;
        match status.code().and_then(|code| u8::try_from(code).ok()) {
            Some(0) => Ok(()),
            code => Err(Failure::new("", "").with_code(code.unwrap_or(1))),
        }
    }

    fn options(self) -> Vec<String> {
        let name = self.cluster.context();
        let mut options = vec![
            "run".to_owned(),
            "--detach".into(),
            "--cgroupns=private".into(),
            format!("--name={name}"),
            format!("--hostname={name}"),
            format!("--label={LABEL}={}", self.cluster.record.id),
            format!("--volume={}:{DATA_DIR}", self.volume()),
        ];
        let api = self.cluster.api_port();
        let same = [api, api + REGISTRY_OFFSET, api + RELAY_OFFSET].map(|port| (port, port));
        let ports = same.into_iter().chain([(api + HTTP_OFFSET, 80), (api + HTTPS_OFFSET, 443)]);
        options.extend(ports.map(|(outer, inner)| format!("--publish=127.0.0.1:{outer}:{inner}")));
        let set = PROXY_VARIABLES.iter().filter(|variable| std::env::var_os(variable).is_some());
        options.extend(set.map(|variable| format!("--env={variable}")));
        options
    }

    /// Returns the id of the cluster's container, if `selection` includes it.
    fn find(self, selection: &str) -> Result<Option<String>, Failure> {
        let label = format!("--filter=label={LABEL}={}", self.cluster.record.id);
        let ids = self.engine.run(&["ps", "--quiet", selection, &label])?;
        Ok(ids.lines().next().map(str::to_owned))
    }

    fn volume(self) -> String {
        format!("{}-{}", self.cluster.context(), self.cluster.record.id)
    }
}
