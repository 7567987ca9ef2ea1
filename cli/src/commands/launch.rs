//! `rutter up --name` and `--detach`: starts `rutter up` in the background or in a container, shows
//! its progress, and says how to use the cluster.
mod forwarder;
mod placement;
mod progress;

use super::down;
use crate::failure::{Failure, Output};
use crate::flags::launch::{LaunchFlags, arguments_for_cluster};
use crate::named::container::ClusterContainer;
use crate::named::slot::{HTTP_OFFSET, HTTPS_OFFSET};
use crate::named::{self, ClusterPhase, NamedCluster, background, context};
use crate::output::{self, field};
use api::format::shell;
use progress::{StartProgress, Started};
use serde_json::{Value, json};
use std::path::Path;

/// `dir` is that of `--dir`, on a system that can run a cluster in it.
pub(crate) async fn run(
    flags: &LaunchFlags,
    dir: Option<&Path>,
    output: Output,
) -> Result<(), Failure> {
    match (&flags.name, dir) {
        (Some(name), _) => run_named(name, flags, output).await,
        (None, Some(dir)) => detach(dir, output).await,
        (None, None) => Err(Failure::new(
            "without a name, `rutter up` needs Linux",
            "add --name, and the cluster runs in Docker or Podman",
        )),
    }
}

/// Starts the cluster in `dir`, which has no name, and leaves it running.
async fn detach(dir: &Path, output: Output) -> Result<(), Failure> {
    let _turn = named::take_turn(dir)?;
    let down = shell::Command::new("rutter down --dir").path(dir);
    if background::is_running(dir) && !dir.join(background::LOG).exists() {
        let what = format!("{} is in use by another `rutter up`", dir.display());
        return Err(Failure::new(what, format!("stop it with `{down}`, or choose another --dir")));
    }
    if !background::is_running(dir) {
        let mut arguments = Vec::from(["up", "--managed", "--output=json"].map(String::from));
        arguments.extend(arguments_for_cluster(std::env::args().skip(1)));
        background::start(dir, &arguments, Path::new("."))?;
    }

    let Started { registry, notice } = StartProgress::of_process(dir, output).await_pods().await?;
    let result = json!({"event": "up", "dir": dir, "registry": registry, "notice": notice});
    output::print(output, &result, |result| {
        let environment = shell::path(&dir.join("env"));
        let hints = hints(result);
        format!("The cluster is up. To use it:\n\n  . {environment}\n\n{hints}`{down}` stops it.\n")
    });
    Ok(())
}

/// Creates or resumes the cluster of `--name`.
async fn run_named(name: &str, flags: &LaunchFlags, output: Output) -> Result<(), Failure> {
    let dir = named::dir_of(name)?;
    if flags.forward {
        return forwarder::run(&dir).await;
    }
    let mut turn = named::take_turn(&dir)?;
    let mut earlier = NamedCluster::in_dir(&dir)?;
    if earlier.take_if(|cluster| cluster.record.phase == ClusterPhase::Deleting).is_some() {
        down::delete(&dir).await?;
        turn = named::take_turn(&dir)?;
    }

    let arguments = arguments_for_cluster(std::env::args().skip(1));
    let mut cluster = match &earlier {
        Some(earlier) => placement::resume(earlier, flags, arguments)?,
        None => placement::create(name, &dir, flags, arguments).await?,
    };
    let mut progress = None;
    let started = match start(&cluster, earlier.is_none(), output, &mut progress).await {
        Ok(started) => started,
        Err(failure) => {
            let has_data = progress.is_some_and(|progress| progress.has_ready_member());
            abandon(&cluster, earlier, has_data).await;
            return Err(failure);
        }
    };
    cluster.record.phase = ClusterPhase::Settled;
    cluster.save()?;
    drop(turn);
    print_result(&cluster, started, flags, output);

    if let Some(mut progress) = progress.filter(|_| !flags.detach) {
        rt::race(crate::program::stopped(), progress.follow_to_end()).await;
        // `rutter down --delete` may have ended it.
        if dir.exists() {
            down::stop_named(name, output).await?;
        }
    }
    Ok(())
}

/// Starts what does not run yet, and returns when pods can run and the user has the context.
async fn start(
    cluster: &NamedCluster,
    is_new: bool,
    output: Output,
    progress: &mut Option<StartProgress>,
) -> Result<Started, Failure> {
    let record = &cluster.record;
    let mut arguments = vec![
        "--managed".to_owned(),
        "--output=json".into(),
        "--default=members=1".into(),
        format!("--default=api-port={}", record.slot.api_port()),
    ];
    arguments.extend_from_slice(&record.arguments);

    let Some(container) = ClusterContainer::of(cluster) else {
        if !background::is_running(&cluster.dir) {
            arguments.splice(..0, ["up".into(), format!("--dir={}", cluster.dir.display())]);
            background::start(&cluster.dir, &arguments, &record.working_dir)?;
        }
        let progress = progress.insert(StartProgress::of_process(&cluster.dir, output));
        let started = progress.await_pods().await?;
        return context::add(cluster).map(|()| started);
    };

    // Each call of the engine's program takes tens of milliseconds.
    if is_new {
        container.start(&arguments)?;
    } else if !container.is_running()? {
        container.remove()?;
        container.start(&arguments)?;
    }
    let progress = progress.insert(StartProgress::of_container(container, output)?);
    let started = progress.await_event_up().await?;
    container.copy_kubeconfig()?;
    progress::await_pod_network(&cluster.dir).await?;
    if !background::is_running(&cluster.dir) {
        let line = ["up", "--forward", "--name", &cluster.name].map(String::from);
        background::start(&cluster.dir, &line, &cluster.dir)?;
    }
    context::add(cluster).map(|()| started)
}

/// Stops a cluster that has failed to start. A new one is removed, unless it has logs to look at.
/// An earlier one keeps the flags with which it has worked.
async fn abandon(cluster: &NamedCluster, earlier: Option<NamedCluster>, has_data: bool) {
    let cleaning = async {
        if earlier.is_none() && !has_data {
            return down::delete(&cluster.dir).await;
        }
        down::stop(&cluster.dir).await?;
        earlier.map_or(Ok(()), |earlier| earlier.save())
    };
    if let Err(failure) = cleaning.await {
        tracing::debug!(%failure, "cannot stop the cluster; `rutter down` tries again");
    }
}

fn print_result(cluster: &NamedCluster, started: Started, flags: &LaunchFlags, output: Output) {
    let record = &cluster.record;
    let localhost = |offset: u16| format!("localhost:{}", cluster.api_port() + offset);
    let ingress = [("http", HTTP_OFFSET), ("https", HTTPS_OFFSET)]
        .map(|(scheme, offset)| format!("{scheme}://{}", localhost(offset)));
    let result = json!({
        "event": "up", "name": cluster.name, "context": cluster.context(), "dir": cluster.dir,
        "kubeconfig": record.kubeconfig, "engine": record.engine, "registry": started.registry,
        "ingress": record.engine.map(|_| &ingress), "notice": started.notice,
    });
    output::print(output, &result, |result| {
        let mut text = format!(
            "The cluster {} is up, and {} is the current context of {}.\n",
            cluster.name,
            cluster.context(),
            record.kubeconfig.display()
        );
        if record.engine.is_some() {
            text += &format!(
                "Ingresses answer at {}. `rutter clusters` lists the ports of load balancers.\n",
                ingress.join(" and ")
            );
        }
        let down = shell::Command::new("rutter down --name").word(&cluster.name);
        let stopper = if flags.detach { format!("`{down}`") } else { "Ctrl-C".into() };
        format!("{text}{}{stopper} stops it with its pods.\n", hints(result))
    });
}

/// The lines about the registry, and about what the pods lack.
fn hints(result: &Value) -> String {
    let mut text = String::new();
    if result["registry"].is_string() {
        let host = field(result, "registry");
        text += &format!(
            "Its registry is {host}. Tilt finds it, and for ko and Skaffold:\n  \
             export KO_DOCKER_REPO={host} SKAFFOLD_DEFAULT_REPO={host}\n"
        );
    }
    text.extend(result["notice"].as_str().map(|notice| format!("{notice}\n")));
    text
}
