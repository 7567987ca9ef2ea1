//! Lets a member change its addresses (etcd: `member update`). The member finds the others, which
//! then reach it at the address that it announces, and asks the leader to record the change.
//!
//! A node saves the list of members whenever it changes, and needs seven seconds to notice that its
//! member has moved. In a cluster with IPv6, a new member whose API has no address of the primary
//! family is refused, unless it joins over loopback as in a fork. An existing one logs a warning.

use crate::error::Cause;
use crate::error::ControlError;
use crate::limits::{COPY_WAIT, MOVE_RETRY_PAUSES, REQUEST_TIMEOUT, SEARCH_WAIT};
use crate::member_protocol::{MemberRequest, MemberResponse};
use crate::peers::Peers;
use crate::stop::Stop;
use api::cluster_network::ClusterNetwork;
use api::kinds::core::service::cluster_ips::MEMBER_LOOPBACK;
use consensus::{Member, MemberInfo, MembershipEntry};
use futures::future::join_all;
use model::backoff::doubling;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Keeps the addresses of one member recorded in the membership.
pub(crate) struct OwnAddresses {
    member: Member,
    peers: Peers,
    info: MemberInfo,
    /// Link addresses from `--join`.
    hints: Vec<String>,
}

impl OwnAddresses {
    /// Starts to announce the member's link address, unless a copy of the member still runs at the
    /// recorded one. Both could then vote in the same term.
    pub(crate) async fn announce(
        member: &Member,
        peers: &Peers,
        info: &MemberInfo,
        hints: &[String],
    ) -> Result<Self, ControlError> {
        let members = member.members();
        if let Some(address) = running_copy(peers, &members, info).await {
            member.stop().await;
            return Err(ControlError::StillRunning { address });
        }
        // A new member's id is not its own until it has joined.
        if members.iter().any(|entry| entry.info.id == info.id) {
            peers.announce(&info.link);
        }
        let member = member.clone();
        let peers = peers.clone();
        Ok(Self { member, peers, info: info.clone(), hints: hints.to_vec() })
    }

    /// Runs from the member's join until `stop`. It does nothing while the membership has the
    /// member's addresses.
    pub(crate) async fn run(self, stop: Stop) {
        self.peers.announce(&self.info.link);
        stop.unless(self.keep_recorded()).await;
    }

    /// Whenever the membership has other addresses for this member, finds the other members and
    /// asks their leader to record the right ones.
    async fn keep_recorded(&self) {
        // The membership on disk may have this member's addresses, but only old ones of the others.
        let mut is_searching = !self.hints.is_empty();
        let mut candidates: BTreeSet<String> = self.hints.iter().cloned().collect();
        let mut members = self.member.members();
        let mut failures = 0_u32;
        loop {
            let is_outdated = members
                .iter()
                .any(|entry| entry.info.id == self.info.id && entry.info != self.info);
            if !is_outdated && !is_searching {
                members = self.member.members_other_than(&members).await;
                continue;
            }

            self.search(&members, &mut candidates).await;
            let result = if is_outdated { self.record().await } else { self.reach_leader().await };
            if let Err(error) = result {
                tracing::warn!(
                    error,
                    "cannot confirm this member's addresses with a leader, will retry; if the \
                     other members have moved too, name one of them with --join"
                );
                failures = failures.saturating_add(1);
            } else {
                is_searching = false;
                failures = 0;
            }
            rt::sleep(doubling(MOVE_RETRY_PAUSES.0, failures, MOVE_RETRY_PAUSES.1)).await;
            members = self.member.members();
        }
    }

    /// Opens a session to each address at which a member may be, which announces this one. Adds the
    /// addresses that these members know to `candidates`.
    async fn search(&self, members: &[MembershipEntry], candidates: &mut BTreeSet<String>) {
        let others = members.iter().filter(|entry| entry.info.id != self.info.id);
        candidates.extend(others.map(|entry| entry.info.link.clone()));
        candidates.extend(self.peers.announced());
        candidates.remove(&self.info.link);

        let request = MemberRequest::Addresses;
        let asked = candidates.iter().map(|address| self.peers.ask(address, &request, SEARCH_WAIT));
        // Most of the addresses are outdated, so failures are expected.
        for response in join_all(asked).await.into_iter().flatten() {
            if let MemberResponse::Addresses(addresses) = response {
                candidates.extend(addresses);
            }
        }
    }

    async fn record(&self) -> Result<(), Cause> {
        let recorded = rt::timeout(REQUEST_TIMEOUT, self.member.update(self.info.clone())).await;
        recorded.ok_or("no leader answered")??;
        let MemberInfo { link, api, .. } = &self.info;
        tracing::info!(link, api, "the cluster has recorded this member's new addresses");
        Ok(())
    }

    async fn reach_leader(&self) -> Result<(), Cause> {
        self.member.linearizable().await.map(drop).map_err(Into::into)
    }
}

/// The recorded link address of the member `info`, if that is another one and the member answers
/// there.
pub(crate) async fn running_copy(
    peers: &Peers,
    members: &[MembershipEntry],
    info: &MemberInfo,
) -> Option<String> {
    let mut all = members.iter().map(|entry| &entry.info);
    let old =
        all.find(|old| old.id == info.id && old.name == info.name && old.link != info.link)?;
    match peers.ask(&old.link, &MemberRequest::Status, COPY_WAIT).await {
        Ok(MemberResponse::Status(status)) if status.id == info.id => Some(old.link.clone()),
        _ => None,
    }
}

/// The host of `host:port`, without the brackets of an IPv6 address.
pub(crate) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

pub(crate) fn is_unspecified(host: &str) -> bool {
    host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

/// The names of the API server's certificate, beyond those that every cluster has.
pub(crate) fn certificate_names(
    config: &crate::config::Config,
    info: &MemberInfo,
    network: &ClusterNetwork,
) -> Vec<String> {
    let mut names = BTreeSet::from([
        host(&info.api).to_owned(),
        config.api.ip().to_string(),
        MEMBER_LOOPBACK.to_string(),
        network.api_address().to_string(),
        network.api_name(),
    ]);
    if config.api.ip().is_unspecified() {
        // The endpoints of the Service `kubernetes` may name this host.
        names.insert(host(&info.link).to_owned());
    }
    names.extend(config.addresses.tls_names.iter().cloned());
    names.into_iter().filter(|name| !name.is_empty() && !is_unspecified(name)).collect()
}
