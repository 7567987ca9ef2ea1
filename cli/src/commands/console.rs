//! `rutter console`: serves the console on a loopback port, and passes its requests to the cluster
//! with the identity of the kubeconfig.
mod guard;
mod proxy;
mod upstream;

use crate::commands::simulate::MARKS_FILE;
use crate::failure::{Failure, Output};
use crate::flags::scope::ScopeFlags;
use crate::{kubeconfig, output, replay, stopped};
use proxy::ConsoleProxy;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use store::view::View;
use tokio::net::TcpListener;
use upstream::{Login, Upstream};

#[derive(Debug, clap::Args)]
pub(crate) struct ConsoleFlags {
    #[command(flatten)]
    scope: ScopeFlags,
    /// The port on 127.0.0.1. Default: a free one.
    #[arg(long)]
    port: Option<u16>,
    /// Only print the URL, and open no browser.
    #[arg(long)]
    no_open: bool,
}

pub(crate) async fn run(flags: &ConsoleFlags, output: Output) -> Result<(), Failure> {
    let port = flags.port.unwrap_or(0);
    let cannot_listen = |error: std::io::Error| {
        Failure::new(
            format!("cannot listen on port {port}: {error}"),
            "choose another with --port, or omit --port",
        )
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;

    let marks = flags.scope.cluster.stopped_dir().map_or(Ok(Vec::new()), read_marks)?;
    let (upstream, session) = match flags.scope.cluster.stopped_dir() {
        Some(dir) => open_stopped(&flags.scope, dir, &marks).await?,
        None => open_live(&flags.scope).await?,
    };
    let revision = simulation::Mark::first_violated_revision(&marks);
    let proxy = Arc::new(ConsoleProxy::new(upstream, session.to_string().into(), revision));

    let url = format!("http://{address}{}", proxy.page());
    output::print(output, &json!({"url": url}), |_| {
        format!(
            "The console is at {url}\nKeep this URL to yourself: it gives your access to the \
             cluster. Ctrl-C stops the console.\n"
        )
    });
    if !flags.no_open
        && let Some(opener) = crate::os::browser_opener()
    {
        open_browser(opener, address, &proxy);
    }
    rt::race(crate::program::stopped(), proxy.accept(listener)).await;
    Ok(())
}

/// Returns the cluster, and the content of `session.json`.
async fn open_live(scope: &ScopeFlags) -> Result<(Arc<Upstream>, Value), Failure> {
    let files = scope.cluster.files()?;
    let context = scope.cluster.context.clone().or_else(|| Some(files.select(None).ok()?.name));
    let config = client::Kubeconfig::log_in(&files, scope.cluster.context.as_deref())?;
    let mut session = json!({
        "mode": "lent", "context": context, "dir": null, "marks": [],
        "namespace": scope.namespace.as_ref().unwrap_or(&config.namespace),
    });
    // A running recorder has its kubeconfig in the directory of the recording.
    if let Some(dir) = files.only().and_then(Path::parent).filter(|dir| replay::is_recording(dir)) {
        let (log, _) = replay::open_newest(dir)?;
        describe_recording(&mut session, &stopped::open_member(log, dir)?.view());
        session["dir"] = if dir == Path::new("") { ".".into() } else { json!(dir) };
    }
    Ok((Upstream::open(config, Some(Login { files, context })).await?, session))
}

/// As `open_live`, for a directory in which no cluster runs.
async fn open_stopped(
    scope: &ScopeFlags,
    dir: &Path,
    marks: &[simulation::Mark],
) -> Result<(Arc<Upstream>, Value), Failure> {
    let (file, view) = stopped::serve_and_view(dir).await?;
    let config = kubeconfig::read(&file.0)?;
    let mut session = json!({
        "mode": "stopped", "context": null, "dir": dir.display().to_string(), "marks": marks,
        "namespace": scope.namespace.as_ref().unwrap_or(&config.namespace),
    });
    describe_recording(&mut session, &view);
    Ok((Upstream::open(config, None).await?, session))
}

/// Names the recorded cluster in `session.json`, if `view` is that of a recording.
fn describe_recording(session: &mut Value, view: &View) {
    if let Some(recording) = view.recording() {
        session["recording"] = json!({"context": recording.context});
    }
}

/// The faults and violations of a simulated run. `dir` is its folder, or that of one member.
fn read_marks(dir: &Path) -> Result<Vec<simulation::Mark>, Failure> {
    let has_only_log =
        dir.join("log").is_dir() && std::fs::read_dir(dir).is_ok_and(|all| all.count() == 1);
    let path = if has_only_log { dir.join("..").join(MARKS_FILE) } else { dir.join(MARKS_FILE) };
    if !path.exists() {
        return Ok(Vec::new());
    }
    let unreadable = |error: &dyn std::fmt::Display| {
        Failure::new(
            format!("{}: {error}", path.display()),
            "remove the file, or repeat `rutter simulate --log`",
        )
    };
    let text = std::fs::read(&path).map_err(|error| unreadable(&error))?;
    serde_json::from_slice(&text).map_err(|error| unreadable(&error))
}

/// All users can read the browser's command line, so it gets a URL that works only once.
fn open_browser(opener: &str, address: SocketAddr, proxy: &ConsoleProxy) {
    let mut command = tokio::process::Command::new(opener);
    command.arg(format!("http://{address}{}", proxy.issue_ticket()));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // Ctrl-C must not close the browser.
    command.process_group(0);
    if let Err(error) = command.spawn() {
        eprintln!("cannot run {opener}: {error}; open the URL in a browser");
    }
}
