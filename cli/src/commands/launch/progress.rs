//! Follows the output of a `rutter up` that runs in the background or in a container.
use crate::client::ApiClient;
use crate::failure::{Failure, Output};
use crate::named::container::ClusterContainer;
use crate::named::{background, unwritable};
use crate::{kubeconfig, output};
use api::typed::core_v1::Node;
use hyper::Method;
use serde_json::Value;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};

const CONTAINER_LOG: &str = "container.log";
/// A node reports a broken pod network within a few seconds, and a repaired one as soon.
const NETWORK_WAIT: Duration = Duration::from_secs(30);
/// The interval at which a running cluster's output is read.
const FOLLOW_EVERY: Duration = Duration::from_millis(250);

pub(super) struct StartProgress {
    dir: PathBuf,
    log: PathBuf,
    /// The bytes of the log that were read.
    offset: u64,
    /// The engine's process that writes the log.
    follower: Option<Child>,
    output: Output,
    has_ready_member: bool,
    registry: Option<String>,
    failure: Option<Failure>,
}

pub(super) struct Started {
    pub(super) registry: Option<String>,
    /// What the cluster's pods lack.
    pub(super) notice: Option<String>,
}

impl StartProgress {
    pub(super) fn of_process(dir: &Path, output: Output) -> Self {
        Self {
            dir: dir.into(),
            log: dir.join(background::LOG),
            offset: 0,
            follower: None,
            output,
            has_ready_member: false,
            registry: None,
            failure: None,
        }
    }

    pub(super) fn of_container(
        container: ClusterContainer<'_>,
        output: Output,
    ) -> Result<Self, Failure> {
        let dir = &container.cluster.dir;
        let log = dir.join(CONTAINER_LOG);
        let following = || {
            // The follower of a killed command may still write to the old file.
            if log.exists() {
                std::fs::remove_file(&log)?;
            }
            let file = File::options().create(true).append(true).open(&log)?;
            let mut command = Command::from(container.follow_output());
            command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
            command.kill_on_drop(true).spawn()
        };
        let follower = Some(following().map_err(|error| unwritable(dir, &error))?);
        Ok(Self { log, follower, ..Self::of_process(dir, output) })
    }

    pub(super) fn has_ready_member(&self) -> bool {
        self.has_ready_member
    }

    /// Prints the steps of the start, and returns when pods can run.
    pub(super) async fn await_pods(&mut self) -> Result<Started, Failure> {
        let started = self.await_event_up().await?;
        await_pod_network(&self.dir).await.map(|()| started)
    }

    /// `rutter up` limits each of its steps, so this needs no limit of its own.
    pub(super) async fn await_event_up(&mut self) -> Result<Started, Failure> {
        loop {
            // What a process has printed before its end is read after this check.
            let is_running = self.is_running();
            if let Some(started) = self.read_events()?.filter(|_| is_running) {
                return Ok(started);
            }
            if !is_running {
                let what =
                    format!("the cluster has stopped: {}", crate::child::last_line(&self.log));
                let silent = Failure::new(what, "correct that, and run the same command again");
                return Err(self.failure.take().unwrap_or(silent));
            }
            rt::sleep(background::POLL).await;
        }
    }

    pub(super) async fn follow_to_end(&mut self) {
        // Only `rutter down --delete` takes the log away, and that ends the cluster too.
        while self.is_running() && self.read_events().is_ok() {
            rt::sleep(FOLLOW_EVERY).await;
        }
    }

    fn is_running(&mut self) -> bool {
        match &mut self.follower {
            Some(follower) => matches!(follower.try_wait(), Ok(None)),
            None => background::is_running(&self.dir),
        }
    }

    /// Prints the new lines, and returns the result of the start if it is among them.
    fn read_events(&mut self) -> Result<Option<Started>, Failure> {
        let mut bytes = Vec::new();
        let reading = File::open(&self.log).and_then(|mut log| {
            log.seek(SeekFrom::Start(self.offset))?;
            log.read_to_end(&mut bytes)
        });
        reading.map_err(|error| unwritable(&self.dir, &error))?;
        let whole = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        self.offset += whole as u64;

        let mut started = None;
        for line in String::from_utf8_lossy(&bytes[..whole]).lines() {
            let event: Value = serde_json::from_str(line).unwrap_or_default();
            let text = event["text"].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
            match (event["event"].as_str(), event["error"].as_str()) {
                (Some("up"), _) => {
                    started = Some(Started { registry: self.registry.clone(), notice: text });
                }
                (Some("registry"), _) => self.registry = text,
                // A container that was restarted has the events of its earlier runs too.
                (Some("stopping" | "stopped"), _) => started = None,
                (Some(name), _) => {
                    self.has_ready_member |= name == "ready";
                    output::print(self.output, &event, |event| output::field(event, "text") + "\n");
                }
                (None, Some(what)) => {
                    let next = event["next"].as_str().unwrap_or_default();
                    self.failure = Some(Failure::new(what, next));
                }
                // The entry point of a container tells a failure as text.
                (None, None) => {
                    match line.strip_prefix("rutter: ").and_then(|one| one.split_once("; ")) {
                        Some((what, next)) => self.failure = Some(Failure::new(what, next)),
                        None => output::remark(line),
                    }
                }
            }
        }
        Ok(started)
    }
}

/// Waits until the API answers at the address of the kubeconfig, and some node takes pods.
pub(super) async fn await_pod_network(dir: &Path) -> Result<(), Failure> {
    let target = ApiClient::new(&kubeconfig::read(&dir.join("kubeconfig"))?)?;
    let started = rt::now();
    loop {
        let Err(failure) = check_pod_network(&target).await else { return Ok(()) };
        if rt::now().since(started) > NETWORK_WAIT {
            return Err(failure);
        }
        rt::sleep(background::POLL).await;
    }
}

async fn check_pod_network(target: &ApiClient) -> Result<(), Failure> {
    let mut connection = target.connect().await?;
    // Admission refuses pods until a controller has made this account.
    connection
        .json(Method::GET, "/api/v1/namespaces/default/serviceaccounts/default", None)
        .await?;

    let nodes = connection.json(Method::GET, "/api/v1/nodes", None).await?;
    let problem = |node: &Value| {
        let mut conditions = Node::new(node).status().conditions().iter();
        let broken = conditions
            .find(|one| one.r#type() == "NetworkUnavailable" && one.status().is_true())?;
        Some(broken.message().to_owned())
    };
    let problems: Option<Vec<String>> =
        api::unstructured::items(&nodes, "items").iter().map(problem).collect();
    match problems.as_deref() {
        Some([first, ..]) => Err(Failure::new(
            format!("no node can run pods: {first}"),
            "correct that, and run the same command again",
        )),
        _ => Ok(()),
    }
}
