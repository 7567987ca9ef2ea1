//! `rutter up --cloud local`: the provider runs as a child, and starts the nodes as its machines.
use super::process::{ChildProcess, ProcessSpec};
use crate::client::ApiClient;
use crate::failure::Failure;
use crate::flags::cloud::GroupFlags;
use cloud::local::state::{CloudDir, Power, ZONES};
use std::path::Path;

/// Starts the provider. Its machines have this runtime and these further flags.
pub(super) fn start(
    dir: &Path,
    groups: GroupFlags,
    runtime: Option<&str>,
    node_flags: Vec<String>,
) -> Result<ChildProcess, Failure> {
    CloudDir(dir.into()).create()?;
    let words = ["cloud", "local", "--with-parent", "--dir", &dir.display().to_string()];
    let mut arguments = words.map(str::to_owned).to_vec();
    arguments.extend(groups.arguments());
    arguments.extend(runtime.map(|runtime| format!("--runtime={runtime}")));
    arguments.push("--".into());
    arguments.extend(node_flags);
    let log = dir.join("cloud.log");
    ChildProcess::start(ProcessSpec {
        name: "cloud".into(),
        log,
        program: None,
        arguments,
        token: None,
    })
}

/// Adds the missing ones of the machines `n1` to `n<count>`, in alternating zones. Returns how many
/// of those are powered on.
pub(super) async fn add_machines(
    dir: &Path,
    target: &ApiClient,
    count: u16,
) -> Result<u16, Failure> {
    let dir = CloudDir(dir.into());
    let existing = dir.read()?.machines;
    let mut running = 0;
    for (number, zone) in (1..=count).zip(ZONES.iter().cycle()) {
        let name = format!("n{number}");
        match existing.get(&name) {
            Some(machine) if machine.power != Power::Running => continue,
            Some(_) => {}
            None => crate::commands::cloud::add(&dir, target, &name, zone).await?,
        }
        running += 1;
    }
    Ok(running)
}
