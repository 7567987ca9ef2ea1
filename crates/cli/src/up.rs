//! A whole cluster on this machine: starts members and nodes as processes of their own, keeps them up, writes a kubeconfig,
//! says what to try next. It holds no state but the directory: the same command goes on from where it was.
mod keep;
mod kubeconfig;
pub(crate) mod lock;
pub(crate) mod members;
pub(crate) mod place;
pub(crate) mod process;
pub(crate) mod replace;

use crate::audit::AuditFlags;
use crate::client::Target;
use crate::failure::{Failure, Output};
use crate::keep::KeepFlags;
use crate::locate::{DEFAULT_DIR, Registration};
use crate::trust::TrustFlags;
use crate::{front, operator, systemd};
use ::node::image::endpoint::Endpoint;
use lock::lock;
use members::READY_WAIT;
use place::{POLL, Place};
use process::{Process, Running};
use serde_json::json;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use tokio::net::TcpListener;

#[derive(Debug, clap::Args)]
pub(crate) struct Up {
    /// Where everything is kept.
    #[arg(long, default_value = DEFAULT_DIR)]
    pub(crate) dir: PathBuf,
    /// Control members: 1, 3 or 5.
    #[arg(long, default_value_t = 3, value_parser = members_count)]
    pub(crate) members: u16,
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=50))]
    pub(crate) nodes: u16,
    /// oci (needs root), process, or cri=SOCKET; by itself oci as root, else process.
    #[arg(long, value_parser = runtime)]
    pub(crate) runtime: Option<String>,
    /// Pull images of the registry HOST from URL first: a mirror, or the registry itself over plain HTTP. May be repeated.
    #[arg(long = "registry", value_name = "HOST=URL")]
    pub(crate) registries: Vec<Endpoint>,
    /// The port that the kubeconfig names; members listen on those that follow.
    #[arg(long, default_value_t = 6443, value_parser = clap::value_parser!(u16).range(1024..=65000))]
    pub(crate) api_port: u16,
    #[command(flatten)]
    pub(crate) keep: KeepFlags,
    #[command(flatten)]
    pub(crate) audit: AuditFlags,
    #[command(flatten)]
    pub(crate) trust: TrustFlags,
}

fn members_count(text: &str) -> Result<u16, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err("a cluster has 1, 3 or 5 members: one more would not survive one more loss".into()),
    }
}

/// What a node's `--runtime` may be.
pub(crate) fn runtime(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        None if matches!(text, "oci" | "process") => Ok(text.to_owned()),
        Some(("cri", socket)) if socket.starts_with('/') => Ok(text.to_owned()),
        _ => Err("say oci, process, or cri=SOCKET with the socket's whole path".into()),
    }
}

pub(crate) async fn run(up: &Up, output: Output) -> Result<(), Failure> {
    if up.nodes > 1 && up.runtime.as_ref().is_some_and(|runtime| runtime.starts_with("cri=")) {
        let why = format!("{} nodes cannot share a CRI runtime: each would end the pods of the others", up.nodes);
        return Err(Failure::new(why, "leave out --nodes, or --runtime"));
    }
    let dir = absolute(&up.dir)?;
    let _lock = lock(&dir)?;
    let _registration = Registration::new(&dir);
    let say = |what: &str, text: String| match output {
        Output::Text => println!("{text}"),
        Output::Json => println!("{}", json!({"event": what, "text": text})),
    };
    let front_address = SocketAddr::from(([127, 0, 0, 1], up.api_port));
    let listener = TcpListener::bind(front_address).await.map_err(|why| {
        Failure::new(
            format!("port {} is not free: {why}", up.api_port),
            "stop what uses it, or choose another with --api-port",
        )
    })?;

    let mut running = Vec::new();
    let place = Place {
        dir: dir.clone(),
        members: up.members,
        api_port: up.api_port,
        keep: up.keep.clone(),
        audit: up.audit.absolute()?,
        trust: up.trust.clone(),
    };
    let target = members::start(&place, &mut running, &say).await?;
    let environment = write_environment(&kubeconfig::write(&place)?)?;
    let members = (1..=up.members).map(|number| SocketAddr::from(([127, 0, 0, 1], up.api_port + number))).collect();
    rt::spawn("front", front::serve(listener, members));
    for number in 1..=up.nodes {
        let token = operator::token(&target, "node").await?;
        running.push(Running::start(node(&place, up, number, &token))?);
    }
    await_nodes(&target, up.nodes, &mut running, &say).await?;
    say("up", next_steps(&environment, up));
    systemd::ready();
    keep::keep(running, &place, &say).await
}

/// Writes `env` beside the kubeconfig: a shell that reads it finds this binary, and its kubectl finds this cluster.
fn write_environment(kubeconfig: &Path) -> Result<PathBuf, Failure> {
    let mut text = format!("export KUBECONFIG={}\n", quoted(kubeconfig));
    if let Some(folder) = std::env::current_exe().ok().as_deref().and_then(Path::parent) {
        text += &format!("export PATH={}:\"$PATH\"\n", quoted(folder));
    }
    let path = kubeconfig.with_file_name("env");
    std::fs::write(&path, text).map_err(|why| {
        Failure::new(format!("{}: {why}", path.display()), "see that the directory can be written to")
    })?;
    Ok(path)
}

/// The path as one word of a POSIX shell.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let plain = text.chars().all(|letter| letter.is_alphanumeric() || "/._-".contains(letter));
    if plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

fn next_steps(environment: &Path, up: &Up) -> String {
    let plain = up.runtime.as_deref().map_or(!nix::unistd::geteuid().is_root(), |runtime| runtime == "process");
    let how = if plain && up.nodes > 0 {
        "Pods are plain processes of this machine (run it as root for containers): no isolation, one network, no Services.\n"
    } else {
        ""
    };
    let counted = |count: u16, word: &str| format!("{count} {word}{}", if count == 1 { "" } else { "s" });
    format!(
        "The cluster is up: {}, {}. In another terminal:\n\n  \
         . {}\n  kubectl get nodes\n  \
         kubectl create deployment hello --image=rutter.dev/hello --port=8080\n  \
         kubectl expose deployment hello --port=80 --target-port=8080\n  rutter status\n\n\
         {how}Ctrl-C stops it, and lets its pods run on; the same command goes on from where it was. \
         `rutter purge --dir {}` ends them and takes their networks and mounts away.",
        counted(up.members, "member"),
        counted(up.nodes, "node"),
        quoted(environment),
        quoted(&up.dir)
    )
}

fn absolute(dir: &Path) -> Result<PathBuf, Failure> {
    let bad = |why: std::io::Error| {
        Failure::new(format!("{}: {why}", dir.display()), "choose a directory you may write to with --dir")
    };
    std::fs::create_dir_all(dir).map_err(bad)?;
    dir.canonicalize().map_err(bad)
}

fn node(place: &Place, up: &Up, number: u16, token: &str) -> Process {
    let name = format!("n{number}");
    let home = place.dir.join("nodes").join(&name);
    let join: Vec<String> = (1..=up.members).map(|member| place.link(member)).collect();
    let mut arguments: Vec<String> =
        vec!["node".into(), "--name".into(), name.clone(), "--dir".into(), home.display().to_string()];
    arguments.extend(["--join".into(), join.join(","), "--with-parent".into()]);
    // All are on this machine.
    arguments.extend(["--pod-routes".into(), "none".into()]);
    arguments.extend(up.runtime.iter().flat_map(|runtime| ["--runtime".into(), runtime.clone()]));
    arguments.extend(up.registries.iter().flat_map(|registry| ["--registry".into(), registry.to_string()]));
    Process { log: place.dir.join(format!("{name}.log")), name, arguments, token: Some(token.to_owned()) }
}

/// Waits until all nodes are Ready; fails as soon as any child has ended.
async fn await_nodes(
    target: &Target,
    nodes: u16,
    running: &mut [Running],
    say: &impl Fn(&str, String),
) -> Result<(), Failure> {
    let started = rt::now();
    let mut told = 0;
    while told < nodes {
        for each in running.iter_mut() {
            each.check()?;
        }
        let ready = operator::ready_nodes(target).await.unwrap_or(0);
        if ready > told {
            told = ready;
            say("ready", format!("{told} of {nodes} nodes are ready"));
        }
        if rt::now().since(started) > READY_WAIT {
            return Err(Failure::new(
                format!("{told} of {nodes} nodes became ready in time"),
                "see the nodes' logs beside the kubeconfig",
            ));
        }
        rt::sleep(POLL).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_quoted_for_the_shell() {
        assert_eq!(quoted(Path::new("/a/.rutter")), "/a/.rutter");
        assert_eq!(quoted(Path::new("/it's $a")), r"'/it'\''s $a'");
    }

    #[test]
    fn flags_that_cannot_be_meant_are_refused() {
        for good in ["oci", "process", "cri=/run/containerd/containerd.sock"] {
            assert!(runtime(good).is_ok(), "{good}");
        }
        for bad in ["", "docker", "cri", "cri=", "cri=relative", "oci=/x"] {
            assert!(runtime(bad).is_err(), "{bad}");
        }
        assert!(members_count("3").is_ok() && ["0", "2", "4", "7", "x"].iter().all(|bad| members_count(bad).is_err()));
    }
}
