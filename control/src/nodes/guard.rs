//! Decides whether the certificate of a node's session still counts. It is asked with each view
//! from which the session reads or writes, so a deletion takes effect at once.
use crate::join_tokens;
use crate::limits::{REFUSED_SESSION_MAX, REGISTRATION_MAX, REPORT_RETRIES};
use crate::submit::{Actor, command};
use api::typed::core_v1::Node;
use apiserver::authentication::agent::{AgentCertificate, JOIN_ANNOTATION, NodeRefusal};
use consensus::Member;
use feed::report::annotate;
use link::error::LinkError;
use link::session::{Receiver, Sender, Session};
use messages::{RenewalResponse, ToNode};
use model::command::Outcome;
use model::object::{Object, Uid};
use model::revision::Revision;
use parking_lot::Mutex;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use store::view::View;

const FIRST_CERTIFICATE_LIFETIME: Duration =
    Duration::from_secs(pki::limits::NEW_NODE_DAYS * 24 * 3_600);

pub(super) struct NodeGuard {
    member: Member,
    node: String,
    /// The node's certificate, or `None` for a session in memory.
    certificate: Option<AgentCertificate>,
    /// The certificate came with a join token.
    is_first: bool,
    /// The Node that the session has last been checked against.
    seen: Mutex<Option<(Uid, Revision)>>,
}

impl NodeGuard {
    /// Reads the certificate of a new session.
    ///
    /// # Errors
    /// If the certificate is not an agent's, such as one from a CertificateSigningRequest.
    pub(super) fn new(member: &Member, session: &Session, node: &str) -> Result<Self, LinkError> {
        let foreign = || LinkError::ForeignCluster("it was not issued to a Rutter agent".into());
        let read = |der| AgentCertificate::read(der).ok_or_else(foreign);
        Ok(Self {
            member: member.clone(),
            node: node.to_owned(),
            certificate: session.certificate().map(read).transpose()?,
            is_first: session.certificate().is_none_or(pki::subject::is_new_node),
            seen: Mutex::default(),
        })
    }

    /// Returns the session's Node; `None` if the session may still create it.
    pub(super) fn check<'a>(&self, view: &'a View) -> Result<Option<&'a Arc<Object>>, NodeRefusal> {
        let node = view.get(Node::RESOURCE, "", &self.node);
        let mut seen = self.seen.lock();
        match (node, *seen) {
            // Another task of the session has checked a newer view.
            (_, Some((_, revision))) if view.revision() < revision => {}
            (Some(node), Some((_, revision))) if node.revision == revision => {}
            (Some(node), Some((uid, _))) if node.uid != uid => return Err(NodeRefusal::Replaced),
            (Some(node), _) => {
                match &self.certificate {
                    Some(certificate) => certificate.check(node)?,
                    None if node.facet.deleting.is_some() => return Err(NodeRefusal::Deleting),
                    None => {}
                }
                *seen = Some((node.uid, node.revision));
            }
            (None, None) if self.may_create(view) => {}
            (None, _) => return Err(NodeRefusal::Deleted),
        }
        Ok(node)
    }

    /// The addresses for which the node gets no serving certificate.
    pub(super) fn member_addresses(&self) -> Vec<IpAddr> {
        let members = self.member.members().into_iter();
        let addresses = members.flat_map(|entry| [entry.info.api, entry.info.link]);
        // An entry that does not parse is a host name, which is not resolved.
        addresses
            .filter_map(|text| text.parse().ok())
            .map(|at: SocketAddr| at.ip().to_canonical())
            .collect()
    }

    /// Whether the session may create its Node. Only the certificate that came with a join token
    /// may, and only once, so that a deleted node cannot register again.
    fn may_create(&self, view: &View) -> bool {
        let Some(certificate) = &self.certificate else { return true };
        let now = self.member.now();
        let is_unused = match self.token().map(|token| join_tokens::may_create_node(view, token)) {
            Some(Some(may_create)) => may_create,
            // The token no longer exists, so the age of the certificate decides.
            Some(None) => now + FIRST_CERTIFICATE_LIFETIME < certificate.expires + REGISTRATION_MAX,
            None => true,
        };
        self.is_first && is_unused && now < certificate.expires
    }

    /// The value of `JOIN_ANNOTATION` for the Node that the session creates.
    pub(super) fn join(&self) -> Option<&str> {
        self.certificate.as_ref()?.join.as_deref()
    }

    /// The id of the join token, if the certificate came with it.
    pub(super) fn token(&self) -> Option<&str> {
        let (token, _) = self.join()?.split_once('@')?;
        self.is_first.then_some(token)
    }
}

/// Gives an existing Node to the machine that has just joined, which shuts out the one before it.
///
/// # Errors
/// If the write cannot be committed.
pub async fn admit_machine(member: &Member, node: &str, join: &str) -> Result<(), LinkError> {
    let actor = format!("system:node:{node}");
    let note = format!("a new machine joins as node {node}");
    for _ in 0..REPORT_RETRIES {
        let view = member.view();
        let Some(object) = view.get(Node::RESOURCE, "", node) else { return Ok(()) };
        let write = annotate(object, JOIN_ANNOTATION, join)
            .map_err(|rejection| LinkError::Refused(rejection.to_string()))?;
        let by = Actor { actor: &actor, agent: "rutter" };
        let outcome = command(member, by, view.revision(), &note, Vec::from_iter(write)).await;
        if matches!(outcome, Ok(Outcome::Done { .. })) {
            return Ok(());
        }
    }
    Err(LinkError::Refused("the Node cannot be written at the moment; try again".into()))
}

/// Tells a refused node that it needs a new token, and sends it no object. If the Node is gone or
/// another's, the node also gets `welcome` with an empty state, so that it stops its pods.
pub(super) async fn refuse(
    session: &Session,
    (mut sender, mut receiver): (Sender, Receiver),
    refusal: NodeRefusal,
    welcome: &ToNode,
) -> LinkError {
    let answering = async {
        if matches!(refusal, NodeRefusal::Deleted | NodeRefusal::Replaced) {
            sender.json(welcome).await?;
            sender.json(&ToNode::Through { revision: 0, position: None }).await?;
        }
        let discarding = async {
            while receiver.frame().await?.is_some() {}
            Ok(())
        };
        rt::race(discarding, answer_renewals(session)).await
    };
    // The session ends in every case, and the refusal is the reason.
    rt::timeout(REFUSED_SESSION_MAX, answering).await;
    refused(refusal)
}

async fn answer_renewals(session: &Session) -> Result<(), LinkError> {
    loop {
        let (mut sender, mut receiver) = session.accept().await?;
        receiver.frame().await?;
        sender.json(&RenewalResponse::Deleted).await?;
        sender.finish().await?;
    }
}

pub(super) fn refused(refusal: NodeRefusal) -> LinkError {
    LinkError::Refused(format!("the node is refused: {refusal}"))
}
