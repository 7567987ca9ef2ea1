//! Decides where a named cluster runs and with which flags, and saves that before anything starts.
use crate::failure::Failure;
use crate::flags::launch::{ClusterPlace, LaunchFlags, merge_arguments};
use crate::named::container::ClusterContainer;
use crate::named::engine::Engine;
use crate::named::slot::{SLOTS, Slot};
use crate::named::{self, ClusterPhase, ClusterRecord, NamedCluster, background, context};
use crate::os::machine;
use crate::{output, own_kubeconfig};
use api::format::shell;
use rt::IgnoreError as _;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Writes the record of a new cluster into the empty `dir`, which is removed after an error.
pub(super) async fn create(
    name: &str,
    dir: &Path,
    flags: &LaunchFlags,
    arguments: Vec<String>,
) -> Result<NamedCluster, Failure> {
    let creating = async {
        let engine = choose_engine(flags, &arguments)?;
        // Two new clusters must not choose the same slot.
        let _turn = named::take_turn(dir.parent().expect("all clusters are in one folder"))?;
        let record = ClusterRecord {
            id: format!("{:08x}", rt::random() >> 32),
            slot: free_slot().await?,
            engine,
            image: flags.image.clone(),
            arguments,
            working_dir: working_dir(),
            kubeconfig: own_kubeconfig::path()?,
            phase: ClusterPhase::Starting,
        };
        let cluster = NamedCluster { name: name.into(), dir: dir.into(), record };
        context::exists(&cluster)?;
        cluster.save().map(|()| cluster)
    };
    creating.await.inspect_err(|_| {
        std::fs::remove_dir(dir).ignore_error("a directory without a record is no cluster");
    })
}

/// Returns the cluster with the flags of this start, if it has any.
///
/// # Errors
/// If the cluster runs and lacks nothing, or would have to move.
pub(super) fn resume(
    earlier: &NamedCluster,
    flags: &LaunchFlags,
    arguments: Vec<String>,
) -> Result<NamedCluster, Failure> {
    let name = &earlier.name;
    let down = shell::Command::new("rutter down --name").word(name);
    let mut cluster = earlier.clone();
    let record = &mut cluster.record;
    if flags.place.is_some_and(|place| engine_of(place) != record.engine) {
        let place = record
            .engine
            .map_or("on this machine".into(), |engine| format!("in {}", engine.program()));
        let next = format!("choose another --name, or remove it with `{down} --delete`");
        return Err(Failure::new(format!("the name {name} is taken by a cluster {place}"), next));
    }
    let kept: &[String] = if flags.forget_flags { &[] } else { &record.arguments };
    let merged = merge_arguments(kept, &arguments);
    let changes_flags = BTreeSet::from_iter(&merged) != BTreeSet::from_iter(&record.arguments)
        || flags.image.is_some() && flags.image != record.image;
    // The kept flags may have relative paths too, so only a new such path moves their start.
    let mut values = arguments.iter().filter_map(|word| word.rsplit('=').next()).map(Path::new);
    if flags.forget_flags || values.any(|value| value.is_relative() && value.exists()) {
        record.working_dir = working_dir();
    }
    record.arguments = merged;
    record.image = flags.image.clone().or(record.image.take());
    record.kubeconfig = own_kubeconfig::path()?;

    let has_process = background::is_running(&cluster.dir);
    let runs = ClusterContainer::of(&cluster).map_or(Ok(has_process), |one| one.is_running())?;
    let has_context = context::exists(&cluster)?;
    let is_complete = cluster.record.phase == ClusterPhase::Settled && has_process && has_context;
    if runs && (is_complete || changes_flags) {
        let use_it = shell::Command::new("kubectl config use-context").word(cluster.context());
        return Err(Failure::new(
            format!("the name {name} is taken by a running cluster"),
            format!("use it with `{use_it}`, stop it with `{down}`, or choose another --name"),
        ));
    }
    // Only one file is remembered, and `rutter down --delete` must leave no context behind.
    if cluster.record.kubeconfig != earlier.record.kubeconfig {
        context::remove(earlier)?;
    }
    cluster.record.phase = ClusterPhase::Starting;
    cluster.save().map(|()| cluster)
}

fn engine_of(place: ClusterPlace) -> Option<Engine> {
    match place {
        ClusterPlace::Host => None,
        ClusterPlace::Docker => Some(Engine::Docker),
        ClusterPlace::Podman => Some(Engine::Podman),
    }
}

/// Returns `None` for this machine.
fn choose_engine(flags: &LaunchFlags, arguments: &[String]) -> Result<Option<Engine>, Failure> {
    let is_linux = machine::runs_servers();
    match flags.place.map(engine_of) {
        Some(Some(engine)) => return engine.check().map(|()| Some(engine)),
        Some(None) if is_linux => return Ok(None),
        Some(None) => return Err(Failure::new("--in host needs Linux", "leave it out")),
        None => {}
    }
    // A user who names a runtime means one of this machine.
    let has_runtime = arguments.iter().any(|word| word.split('=').next() == Some("--runtime"));
    let reason = match machine::obstacle_to_containers() {
        _ if flags.image.is_some() => "--image is given",
        _ if !is_linux => "this is no Linux",
        Some(obstacle) if !has_runtime => obstacle,
        _ => return Ok(None),
    };

    if let Some(engine) = Engine::ALL.into_iter().find(|engine| engine.check().is_ok()) {
        output::remark(&format!("The cluster runs in {}, because {reason}.", engine.program()));
        return Ok(Some(engine));
    }
    // The engine's own error has the cause, such as a socket that this user may not open.
    let installed = Engine::ALL.into_iter().find(|engine| engine.run(&["--version"]).is_ok());
    let problem = match installed.map(Engine::check) {
        Some(Err(failure)) => failure.what,
        _ => "neither docker nor podman is on PATH".into(),
    };
    let others = if is_linux { ", use sudo, or add `--in host` for plain processes" } else { "" };
    Err(Failure::new(
        format!("{reason}, and {problem}"),
        format!("make `docker ps` or `podman ps` work{others}"),
    ))
}

/// A stopped cluster keeps its slot.
async fn free_slot() -> Result<Slot, Failure> {
    let others = NamedCluster::all()?;
    let networks = machine::used_ranges().await?;
    let is_free = |slot: &Slot| {
        others.iter().all(|other| other.record.slot != *slot)
            && !slot.collides(&networks)
            && slot.has_free_ports()
    };
    Slot::all().find(is_free).ok_or_else(|| {
        let what = format!("each of the {SLOTS} sets of ports and ranges is in use");
        Failure::new(
            what,
            "`rutter clusters` lists the clusters, and `rutter down --delete` frees one",
        )
    })
}

fn working_dir() -> PathBuf {
    // Without one, no flag can have a relative path.
    std::env::current_dir().unwrap_or_default()
}
