//! Binds the certificate of a node agent to one Node and one machine. A name is not enough: a Node
//! can be deleted and created again, and another machine can join under its name.
use crate::http::request::{Content, Response, fail_when};
pub use api::kinds::core::node::JOIN_ANNOTATION;
use api::status::Status;
use api::typed::core_v1::Node;
use api::user::{AGENT, UserInfo};
use consensus::Member;
use futures::{FutureExt as _, StreamExt as _};
use model::object::Object;
use model::reserved_names::AGENT_PURPOSE;
use model::revision::Millis;
use store::view::View;
use store::watch::WatchFilter;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::Oid;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// The prefixes of a certificate's alternative names, and of the values of `AGENT`.
const UID: &str = "rutter:node-uid:";
const JOIN: &str = "rutter:join:";
const EXPIRES: &str = "rutter:expires:";

/// What a certificate that link has issued to a node says. The first one after a join has no `uid`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentCertificate {
    pub uid: Option<String>,
    /// The value of `JOIN_ANNOTATION`.
    pub join: Option<String>,
    pub expires: Millis,
}

/// Why a node's certificate no longer counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeRefusal {
    #[error("its Node was deleted; the machine must join again with a new token")]
    Deleted,
    #[error("its Node is being deleted; the machine can then join again with a new token")]
    Deleting,
    #[error("another machine or Node has taken its name; it must join again with a new token")]
    Replaced,
    #[error("its certificate is older than its Node; it must join again with a new token")]
    Outdated,
}

impl AgentCertificate {
    /// Reads a verified certificate; `None` if it is not an agent's.
    #[must_use]
    pub fn read(der: &[u8]) -> Option<Self> {
        Self::of(&X509Certificate::from_der(der).ok()?.1)
    }

    pub(super) fn of(certificate: &X509Certificate<'_>) -> Option<Self> {
        let is_agent = |oid: &Oid<'_>| oid.iter().is_some_and(|arcs| arcs.eq(AGENT_PURPOSE));
        if !certificate.extended_key_usage().ok()??.value.other.iter().any(is_agent) {
            return None;
        }

        let uris = uris_of(certificate);
        let millis = |seconds: i64| Millis(u64::try_from(seconds).unwrap_or(0) * 1_000);
        Some(Self {
            uid: find(&uris, UID).map(str::to_owned),
            join: find(&uris, JOIN).map(str::to_owned),
            expires: millis(certificate.validity().not_after.timestamp()),
        })
    }

    /// The binding for a renewed certificate of the Node's present machine.
    #[must_use]
    pub fn for_node(node: &Object) -> Self {
        Self { uid: Some(node.uid.to_string()), join: join_of(node), ..Self::default() }
    }

    /// The alternative names that a certificate with this binding has.
    #[must_use]
    pub fn uris(&self) -> Vec<String> {
        let uid = self.uid.iter().map(|uid| format!("{UID}{uid}"));
        uid.chain(self.join.iter().map(|join| format!("{JOIN}{join}"))).collect()
    }

    /// The values of the user's `AGENT`.
    pub(super) fn to_extra(&self) -> Vec<Box<str>> {
        let expires = format!("{EXPIRES}{}", self.expires.0);
        self.uris().into_iter().chain([expires]).map(Into::into).collect()
    }

    fn of_user(user: &UserInfo) -> Option<Self> {
        let values: Vec<&str> = user.extra.get(AGENT)?.iter().map(|value| &**value).collect();
        let time = |prefix| find(&values, prefix)?.parse().ok().map(Millis);
        Some(Self {
            uid: find(&values, UID).map(str::to_owned),
            join: find(&values, JOIN).map(str::to_owned),
            expires: time(EXPIRES)?,
        })
    }

    /// Checks that the certificate is for this Node and its present machine. It may have expired.
    ///
    /// # Errors
    /// The reason why it is not.
    pub fn check(&self, node: &Object) -> Result<(), NodeRefusal> {
        let joined = join_of(node);
        match (&self.uid, &self.join, &joined) {
            (Some(uid), ..) if *uid != node.uid.to_string() => return Err(NodeRefusal::Replaced),
            (None, None, _) => return Err(NodeRefusal::Outdated),
            (_, own, Some(_)) if *own != joined => return Err(NodeRefusal::Replaced),
            // A client has created or restored the Node since the join.
            (None, Some(_), None) => return Err(NodeRefusal::Outdated),
            _ => {}
        }
        if node.facet.deleting.is_some() { Err(NodeRefusal::Deleting) } else { Ok(()) }
    }
}

/// The id of the join token that a verified certificate of a member or a node names.
#[must_use]
pub fn token_of(der: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    Some(find(&uris_of(&certificate), JOIN)?.split_once('@')?.0.to_owned())
}

fn uris_of<'a>(certificate: &'a X509Certificate<'_>) -> Vec<&'a str> {
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.into_iter().flat_map(|names| &names.value.general_names);
    names
        .filter_map(|name| if let GeneralName::URI(uri) = name { Some(*uri) } else { None })
        .collect()
}

fn find<'a>(values: &[&'a str], prefix: &str) -> Option<&'a str> {
    values.iter().find_map(|value| value.strip_prefix(prefix))
}

fn join_of(node: &Object) -> Option<String> {
    let annotations = Node::FIELD.metadata().annotations().decode(node);
    annotations[JOIN_ANNOTATION].as_str().map(str::to_owned)
}

/// The agent that makes a request over HTTPS.
pub(crate) struct Agent {
    node: String,
    certificate: AgentCertificate,
}

impl Agent {
    /// `None` if the user has no agent's certificate.
    pub(crate) fn of(user: &UserInfo) -> Option<Self> {
        let node = user.name.strip_prefix("system:node:")?;
        Some(Self { certificate: AgentCertificate::of_user(user)?, node: node.to_owned() })
    }

    fn check_in(&self, view: &View) -> Result<(), NodeRefusal> {
        let node = view.get(Node::RESOURCE, "", &self.node).ok_or(NodeRefusal::Deleted)?;
        self.certificate.check(node)
    }

    /// Checks the agent's certificate against its Node.
    ///
    /// # Errors
    /// 401 if the certificate no longer counts, and 503 if the member cannot tell.
    pub(crate) async fn check(&self, member: &Member) -> Result<(), Status> {
        if self.check_in(&member.view()).is_ok() {
            return Ok(());
        }
        // This member may lag behind the one that issued the certificate.
        let view = member.linearizable().await.map_err(|error| Status::unavailable(error.0))?;
        self.check_in(&view).map_err(|refusal| {
            tracing::debug!(node = self.node, %refusal, "rejected a node's certificate");
            super::unauthorized()
        })
    }

    /// Ends a streaming response or an upgraded connection when the certificate no longer counts.
    pub(crate) fn limit(self, member: Member, response: Response) -> Response {
        let refused = async move {
            let resource = Some(Node::RESOURCE.into());
            let name = Some(self.node.as_str().into());
            let filter = WatchFilter { resource, name, ..WatchFilter::default() };
            // Without the watch a refusal would go unnoticed, so its failure ends the response too.
            let Ok(mut watch) = member.watch(filter, member.view().revision()) else { return };
            // The client's next request is checked again.
            while self.check_in(&member.view()).is_ok() && watch.next().await.is_ok() {}
        };
        let content = match response.content {
            // This is a watch, which may end at any event. The client resumes it, and is refused.
            Content::Chunks(chunks) => Content::Chunks(Box::pin(chunks.take_until(refused))),
            Content::Relayed(chunks) => {
                Content::Relayed(fail_when(chunks, refused, "the node's certificate is refused"))
            }
            Content::Upgrade(run) => {
                Content::Upgrade(Box::new(|client| rt::race(refused, run(client)).boxed()))
            }
            whole @ Content::Whole(_) => whole,
        };
        Response { content, ..response }
    }
}

#[cfg(test)]
mod tests {
    use super::NodeRefusal::{Deleting, Outdated, Replaced};
    use super::*;
    use crate::http::request::TEXT;
    use model::object::Uid;
    use model::object::key::Key;
    use model::revision::Revision;
    use serde_json::{Value, json};

    fn day(number: u64) -> Millis {
        Millis(number * 86_400_000)
    }

    fn node(uid: u128, created: u64, mut metadata: Value) -> Object {
        metadata["name"] = "n".into();
        let value = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata});
        let body = api::kinds::body("nodes", &value).expect("a body");
        body.join(Key::new("nodes", "", "n"), Uid(uid), day(created), Revision(1))
    }

    #[tokio::test]
    async fn an_upgraded_connection_ends_if_the_node_is_deleted() {
        let agent = Agent { node: "n".into(), certificate: AgentCertificate::default() };
        let endless = Content::Upgrade(Box::new(|_| std::future::pending::<()>().boxed()));
        let response = agent.limit(Member::standalone(), Response::new(101, TEXT, endless));
        let Content::Upgrade(run) = response.content else { panic!("the upgrade is lost") };

        let (client, _peer) = tokio::io::duplex(1);
        assert!(
            rt::timeout(std::time::Duration::from_secs(5), run(Box::new(client))).await.is_some()
        );
    }

    #[test]
    fn a_certificate_counts_for_its_node_and_machine_also_when_it_has_expired() {
        let joined = |join: &str| json!({"annotations": {JOIN_ANNOTATION: join}});
        let own = node(1, 10, joined("a@864000"));
        let taken = node(1, 10, joined("b@1728000"));
        let again = node(2, 20, joined("b@1728000"));
        let deleting = node(1, 10, json!({"deletionTimestamp": "2026-01-01T00:00:00Z"}));
        let plain = node(1, 10, json!({}));

        let unbound = AgentCertificate { expires: day(41), ..Default::default() };
        let renewed = AgentCertificate::for_node(&own);
        let first = AgentCertificate { uid: None, expires: day(11), ..renewed.clone() };
        for (row, (certificate, node, expected)) in [
            (&renewed, &own, Ok(())),
            (&renewed, &plain, Ok(())),
            (&renewed, &taken, Err(Replaced)),
            (&renewed, &again, Err(Replaced)),
            (&renewed, &deleting, Err(Deleting)),
            (&first, &own, Ok(())),
            (&first, &taken, Err(Replaced)),
            (&first, &plain, Err(Outdated)),
            (&unbound, &own, Err(Outdated)),
            (&unbound, &taken, Err(Outdated)),
            (&unbound, &again, Err(Outdated)),
            (&unbound, &deleting, Err(Outdated)),
        ]
        .into_iter()
        .enumerate()
        {
            assert_eq!(certificate.check(node), expected, "row {row}");
        }
    }
}
