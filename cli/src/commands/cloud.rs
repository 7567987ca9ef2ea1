//! `rutter cloud`: runs the provider `local`, and lets the user act as the operator of that cloud.
//! The operator's commands only change its state, which the provider puts into effect.
mod agents;
mod local;

use crate::client::ApiClient;
use crate::failure::{Failure, Output};
use crate::flags::cluster::{self, ClusterFlags};
use crate::operator;
use crate::output;
use cloud::local::state::{CloudDir, CloudState, LocalError, Power, ZONES};
use cloud::messages::NewInstance;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum CloudCommand {
    /// Runs the cloud provider `local`, whose machines and load balancers are on this host.
    Local(local::LocalFlags),
    /// Lists the machines and load balancers of the local cloud.
    List(CloudDirFlag),
    /// Adds a machine that joins the cluster. It is in no group, so the cluster never removes it.
    Add(AddMachine),
    /// Powers a machine off: its agent and its pods stop, and its data stays.
    Stop(NamedMachine),
    /// Powers a machine on.
    Start(NamedMachine),
    /// Deletes a machine with its pods and its data.
    Remove(NamedMachine),
}

#[derive(Debug, clap::Args)]
pub(crate) struct CloudDirFlag {
    /// The directory of `rutter up --cloud local`, or of `rutter cloud local`. Default: that of the
    /// cluster on this machine.
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct NamedMachine {
    /// Name of the machine's node.
    name: String,
    #[command(flatten)]
    dir: CloudDirFlag,
}

#[derive(Debug, clap::Args)]
pub(crate) struct AddMachine {
    #[command(flatten)]
    machine: NamedMachine,
    /// Zone of the machine.
    #[arg(long, default_value = ZONES[0], value_parser = ZONES)]
    zone: String,
    /// Kubeconfig of the cluster to join. Default: the one in the directory.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
}

pub(crate) async fn run(command: &CloudCommand, output: Output) -> Result<(), Failure> {
    let dir = match command {
        CloudCommand::Local(flags) => return local::run(flags, output).await,
        CloudCommand::List(dir) => dir.open()?,
        CloudCommand::Add(flags) => flags.add().await?,
        CloudCommand::Stop(machine) => machine.switch(Power::Stopping)?,
        CloudCommand::Start(machine) => machine.switch(Power::Running)?,
        CloudCommand::Remove(machine) => machine.switch(Power::Deleting)?,
    };
    print(&dir.read()?, output);
    Ok(())
}

/// Adds a machine without a group to the cluster of `target`, unless it exists.
pub(crate) async fn add(
    dir: &CloudDir,
    target: &ApiClient,
    name: &str,
    zone: &str,
) -> Result<(), Failure> {
    let status = operator::status(target).await?;
    let new = NewInstance {
        node_name: name.into(),
        group: String::new(),
        members: status.members.into_iter().map(|member| member.link).collect(),
        token: operator::token(target, pki::token::Role::Node, Some(name.into())).await?,
    };
    dir.edit(|state| state.add_machine(&status.cluster, zone, new))??;
    Ok(())
}

impl From<LocalError> for Failure {
    fn from(error: LocalError) -> Self {
        Self::new(&error, error.next())
    }
}

impl CloudDirFlag {
    fn open(&self) -> Result<CloudDir, Failure> {
        let dir = CloudDir(self.dir.clone().map_or_else(cluster::local_nodes, Ok)?);
        if !dir.is_created() {
            return Err(Failure::new(
                format!("{} holds no local cloud", dir.0.display()),
                "start one with `rutter up --cloud local`, or name its directory with --dir",
            ));
        }
        Ok(dir)
    }
}

impl AddMachine {
    async fn add(&self) -> Result<CloudDir, Failure> {
        let dir = self.machine.dir.open()?;
        let name = &self.machine.name;
        if dir.read()?.machines.contains_key(name) {
            return Err(Failure::new(format!("machine {name} exists"), "choose another name"));
        }
        let own = self.kubeconfig.is_none().then(|| dir.0.clone());
        let target = ClusterFlags { kubeconfig: self.kubeconfig.clone(), dir: own, context: None }
            .target()?;
        add(&dir, &target, name, &self.zone).await?;
        Ok(dir)
    }
}

impl NamedMachine {
    fn switch(&self, power: Power) -> Result<CloudDir, Failure> {
        let dir = self.dir.open()?;
        let switched = dir.edit(|state| {
            let machine = state.machines.get_mut(&self.name)?;
            if machine.power != Power::Deleting {
                machine.power = power;
            }
            Some(machine.power)
        })?;
        let what = match switched {
            Some(now) if now == power => return Ok(dir),
            Some(_) => format!("machine {} is being deleted", self.name),
            None => format!("there is no machine {}", self.name),
        };
        Err(Failure::new(what, "see `rutter cloud list`"))
    }
}

/// Prints the state without the join tokens.
fn print(state: &CloudState, output: Output) {
    let machines = state.machines.iter().map(|(name, machine)| {
        json!({
            "machine": name, "id": machine.id, "zone": machine.zone, "group": machine.group,
            "state": machine.power,
        })
    });
    let balancers = state.balancers.iter().map(|balancer| {
        json!({
            "service": balancer.service_name, "address": balancer.address,
            "ports": Vec::from_iter(balancer.node_ports.keys()),
        })
    });
    let machines = Vec::from_iter(machines);
    let balancers = Vec::from_iter(balancers);

    let table = |items: &[serde_json::Value], fields: &[&str]| {
        let head = fields.iter().map(|field| field.to_uppercase()).collect();
        let row = |item| fields.iter().map(|field| output::field(item, field)).collect();
        output::columns(&Vec::from_iter([head].into_iter().chain(items.iter().map(row))))
    };
    output::print(output, &json!({"machines": machines, "loadBalancers": balancers}), |_| {
        let mut text = table(&machines, &["machine", "id", "zone", "group", "state"]);
        if !balancers.is_empty() {
            text += &format!("\n{}", table(&balancers, &["service", "address", "ports"]));
        }
        text
    });
}
