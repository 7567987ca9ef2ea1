//! A member on what it is given (identity, log, disk, sessions): consensus, door, API, deciders, nodes, wired to each other. A process
//! and a simulation both come through here, so that what is simulated is what runs. It opens nothing and holds no rule.
use crate::bootstrap::ClusterBootstrap;
use crate::controller_manager;
use crate::controller_manager::reconciler::Reconciler;
use crate::csr_signer::Certificates;
use crate::directory::MemberIdentity;
use crate::error::ControlError;
use crate::limits::{ENTER_MAX, ENTER_PAUSE};
use crate::link_server::LinkServer;
use crate::member_protocol::{MemberRequest, MemberResponse};
use crate::nodes::Nodes;
use crate::operator::Operator;
use crate::peers::Peers;
use crate::stop::Stop;
use crate::trust;
use apiserver::audit::sink::AuditConfig;
use apiserver::authentication::authenticator::Authenticator;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use consensus::{CheckpointStore, Member, MemberInfo, Options, Tuning};
use futures::future::BoxFuture;
use link::authority::Authority;
use link::sessions::Sessions;
use std::net::SocketAddr;
use std::sync::Arc;
use store::disk::Disk;
use store::log::Log;

/// What a member is made of.
pub struct MemberParts {
    pub info: MemberInfo,
    pub identity: MemberIdentity,
    /// `None`: the cluster hands it over when it takes the member in.
    pub authority: Option<Arc<Authority>>,
    pub log: Log,
    pub disk: Arc<dyn Disk>,
    /// `None`: a restart folds the log from its beginning.
    pub checkpoints: Option<Arc<dyn CheckpointStore>>,
    pub sessions: Arc<dyn Sessions>,
    pub tuning: Tuning,
    /// `None`: no audit stream.
    pub audit: Option<AuditConfig>,
    /// Who else knows tokens.
    pub others: Vec<Arc<dyn Authenticator>>,
}

/// A member that has its place in the cluster. Its API answers whoever is led to it.
pub struct WiredMember {
    pub member: Member,
    pub api: ApiServer,
    pub operator: Operator,
    pub authority: Arc<Authority>,
    pub stop: Stop,
    pub tasks: Vec<rt::JoinHandle<()>>,
}

/// Wires a member and waits until the cluster has taken it in.
///
/// # Errors
/// If its log is of no use, or the cluster does not take it.
pub fn wire(given: MemberParts) -> BoxFuture<'static, Result<WiredMember, ControlError>> {
    Box::pin(async move {
        let MemberParts { info, identity, authority, log, disk, checkpoints, sessions, tuning, audit, others } = given;
        let peers = Peers::new(sessions.clone(), identity.id);
        let transport = Arc::new(peers.clone());
        let member = Member::start(Options { info: info.clone(), log, disk, checkpoints, transport, tuning }).await?;
        whereabouts(&member, &info)?;
        let nodes = Nodes::new(member.clone(), &identity.name, Some(peers.clone()));
        let door = LinkServer::new(member.clone(), &identity.cluster);
        let open = |authority: &Arc<Authority>| {
            let nodes = nodes.clone().signing(trust::signer(authority), authority.clone());
            door.open(nodes.clone(), authority.clone());
            nodes
        };
        if let Some(authority) = &authority {
            open(authority);
        }
        let stop = Stop::default();
        let tasks = vec![rt::spawn("door", door.clone().run(sessions, stop.clone()))];
        let authority = match authority {
            Some(authority) if identity.founder => {
                member.bootstrap().await.map_err(|why| ControlError::Log(why.to_string()))?;
                authority
            }
            authority => enter(&member, &peers, &identity, &info, authority).await?,
        };
        let nodes = open(&authority);
        let operator = Operator { door, peers };
        let (ways, operations) = (Some(Arc::new(nodes) as _), Some(Arc::new(operator.clone()) as _));
        let authentication = trust::of(&authority, others);
        let parts = ServerConfig {
            nodes: ways,
            operator: operations,
            audit,
            authentication,
            ..ServerConfig::new(member.clone())
        };
        Ok(WiredMember { member, api: ApiServer::new(parts), operator, authority, stop, tasks })
    })
}

impl WiredMember {
    /// Begins what a member does by itself: deciding, serving nodes, writing what every cluster has. `api`: where its API is served.
    pub fn begin(&mut self, api: SocketAddr) {
        let (member, stop, door) = (&self.member, &self.stop, &self.operator.door);
        if let Ok(opened) = door.opened() {
            self.tasks.push(rt::spawn("nodes", opened.nodes.clone().run(stop.clone())));
        }
        self.tasks
            .push(rt::spawn("decide", controller_manager::run(member.clone(), Reconciler::builtin(), stop.clone())));
        let certificates =
            Certificates { member: member.clone(), api: self.api.clone(), authority: self.authority.clone() };
        self.tasks.push(rt::spawn("certificates", certificates.run(stop.clone())));
        let authority_pem = self.authority.certificate_pem().to_owned();
        let founding =
            ClusterBootstrap { member: member.clone(), api: self.api.clone(), own: (member.id(), api), authority_pem };
        self.tasks.push(rt::spawn("found", founding.run(stop.clone())));
    }
}

/// The others look for a member where the log says that it is.
fn whereabouts(member: &Member, info: &MemberInfo) -> Result<(), ControlError> {
    let standings = member.members();
    let known = standings.iter().map(|standing| &standing.info).find(|known| known.id == info.id);
    match known {
        Some(known) if standings.len() > 1 && known.link != info.link => {
            Err(ControlError::Moved { known: known.link.clone(), given: info.link.clone() })
        }
        _ => Ok(()),
    }
}

/// Asks the cluster to take this member in, unless it already has a vote. A new one gets the authority with that.
async fn enter(
    member: &Member,
    peers: &Peers,
    identity: &MemberIdentity,
    info: &MemberInfo,
    authority: Option<Arc<Authority>>,
) -> Result<Arc<Authority>, ControlError> {
    if let Some(authority) = &authority
        && member.members().iter().any(|standing| standing.info == *info && standing.voter)
    {
        return Ok(authority.clone());
    }
    let MemberInfo { id, name, link, api } = info.clone();
    let question = MemberRequest::Enter { id, name, link, api, replaces: identity.replaces };
    let began = rt::now();
    let mut last = "no other member's address is known".to_owned();
    while rt::now().since(began) < ENTER_MAX {
        for address in identity.members.iter().filter(|address| **address != info.link) {
            match peers.ask(address, &question, ENTER_MAX).await {
                Ok(MemberResponse::Taken { authority: certificate, authority_key }) => {
                    let given = || Authority::open(&certificate, &authority_key).map(Arc::new);
                    return Ok(authority.map_or_else(given, Ok)?);
                }
                Ok(MemberResponse::Refused { why }) => return Err(ControlError::NoPlace(why)),
                Ok(MemberResponse::Later { why }) => last = why,
                Ok(_) => last = format!("{address} gave another answer"),
                Err(why) => last = why.to_string(),
            }
        }
        rt::sleep(ENTER_PAUSE).await;
    }
    Err(ControlError::NotTaken(last))
}
