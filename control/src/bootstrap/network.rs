//! Writes the ranges and the domain of a new cluster to its log, and compares a member's flags with
//! those of an existing cluster.
use crate::config::Config;
use crate::directory::Directory;
use crate::error::ControlError;
use crate::submit::{self, Actor};
use api::cluster_network::{ClusterNetwork, NetworkChoice};
use consensus::Member;
use reconciler::MEMBER_ACTOR;
use std::net::{IpAddr, SocketAddr};

/// Checks the flags of a member that is about to found a cluster.
pub(crate) fn check_new(config: &Config) -> Result<(), ControlError> {
    let choice = &config.addresses.network;
    choice.for_new_cluster().map_err(ControlError::Network)?;

    let advertised = config.advertise_api.iter().chain(&config.advertise_link);
    // A host name is not resolved.
    let advertised = advertised.filter_map(|address| address.parse::<SocketAddr>().ok());
    let own: Vec<SocketAddr> = advertised.chain([config.api, config.link]).collect();
    for (flag, range) in [("--cluster-cidr", choice.pods), ("--service-cidr", choice.services)] {
        for ip in own.iter().map(SocketAddr::ip) {
            if let (Some(range), IpAddr::V4(ip)) = (range, ip)
                && range.contains(&ip)
            {
                let error = format!("{flag} {range} contains this member's own address {ip}");
                return Err(ControlError::Network(error));
            }
        }
    }
    Ok(())
}

/// Writes the settings, unless the cluster has its first objects. The founder calls it before its
/// controllers and its API start.
pub(crate) async fn found(member: &Member, choice: &NetworkChoice) -> Result<(), ControlError> {
    let view = member.linearizable().await.map_err(|error| ControlError::Log(error.into()))?;
    if ClusterNetwork::read_if_founded(&*view).is_some() {
        return Ok(());
    }
    let network = choice.for_new_cluster().map_err(ControlError::Network)?;
    let actor = Actor { actor: MEMBER_ACTOR, agent: "members" };
    let note = "the ranges and the domain of a new cluster";
    let written =
        submit::command(member, actor, view.revision(), note, vec![network.write()]).await;
    written.map(drop).map_err(|error| ControlError::Log(error.into()))
}

/// Checks the flags against the directory's copy of the settings, before the member opens its log.
pub(crate) fn check_saved(config: &Config, directory: &Directory) -> Result<(), ControlError> {
    let Some(saved) = directory.network()? else { return Ok(()) };
    config.addresses.network.check_against(&saved).map_err(ControlError::Network)
}

/// Returns the cluster's settings, and checks the flags against them. The directory keeps a copy,
/// because a member that starts without a quorum may have applied no entry yet.
pub(crate) async fn load(
    config: &Config,
    directory: &Directory,
    member: &Member,
) -> Result<ClusterNetwork, ControlError> {
    if let Some(saved) = directory.network()? {
        return Ok(saved);
    }
    let mut known = ClusterNetwork::read_if_founded(&*member.view());
    if known.is_none()
        && let Ok(view) = member.linearizable().await
    {
        known = ClusterNetwork::read_if_founded(&*view);
    }

    // If the log has no settings either, an earlier version has written this directory.
    let network = known.clone().unwrap_or_else(|| NetworkChoice::default().into());
    if let Err(error) = config.addresses.network.check_against(&network) {
        member.stop().await;
        return Err(ControlError::Network(error));
    }
    if let Some(known) = &known {
        directory.save_network(known)?;
    }
    Ok(network)
}
