//! `rutter node`: one worker, until it is told to stop. Its pods go on without it.
use crate::failure::{Failure, Output};
use crate::token::TokenFlag;
use ::node::image::endpoint::Endpoint;
use ::node::network::kernel::Means;
use node::agent::{Agent, Config, RuntimeChoice};
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct Node {
    /// A DNS label, and no other node's.
    #[arg(long)]
    name: String,
    /// Where pods' things are kept.
    #[arg(long)]
    dir: PathBuf,
    /// Link addresses of members, tried in this order. A node that has joined knows more by itself.
    #[arg(long, value_delimiter = ',')]
    join: Vec<String>,
    #[command(flatten)]
    token: TokenFlag,
    /// oci (needs root), process, or cri=SOCKET; by itself oci as root, else process.
    #[arg(long)]
    runtime: Option<RuntimeChoice>,
    /// How packets get to the pods of other machines: vxlan (a tunnel, UDP port 8472), direct (the network between the machines lets
    /// addresses of pods pass), or none (a cloud provider leads them).
    #[arg(long, default_value_t)]
    pod_routes: Means,
    /// Pull images of the registry HOST from URL first: a mirror, or the registry itself over plain HTTP. May be repeated.
    #[arg(long = "registry", value_name = "HOST=URL")]
    registries: Vec<Endpoint>,
    /// Stop when the process that started this one is gone.
    #[arg(long, hide = true)]
    with_parent: bool,
}

pub(crate) async fn run(flags: &Node, output: Output) -> Result<(), Failure> {
    crate::follow_parent(flags.with_parent);
    let binary = std::env::current_exe()
        .map_err(|why| Failure::new(format!("this binary cannot be found: {why}"), "start it by its full path"))?;
    let config = Config {
        name: flags.name.clone(),
        dir: flags.dir.clone(),
        join: flags.join.clone(),
        token: flags.token.read(&flags.dir)?,
        runtime: flags.runtime.clone().unwrap_or(RuntimeChoice::Auto),
        pod_routes: flags.pod_routes,
        registries: flags.registries.clone(),
        binary,
    };
    let agent = Agent::open(&config)
        .await
        .map_err(|why| Failure::new(why, "see `rutter help node`; tokens come from `rutter token --role node`"))?;
    match output {
        Output::Text => println!("node {} runs pods with the runtime {}", agent.name(), agent.runtime),
        Output::Json => println!("{}", json!({"event": "ready", "node": agent.name(), "runtime": agent.runtime})),
    }
    let stopped = std::pin::pin!(crate::stopped());
    let running = std::pin::pin!(agent.run());
    futures::future::select(stopped, running).await;
    Ok(())
}
