//! Join tokens, each valid for one machine. They are stored as Secrets with the type and name of
//! Kubernetes' bootstrap tokens, but with a keyed hash instead of the secret.
//!
//! The Secret also records how far its token is used. `redeem` binds it to the name and the key of
//! the first machine, and `mark_registered` notes that this machine has its Node. Both writes
//! depend on the Secret's revision, so only one of two machines can succeed, even at different
//! members.
use api::status::Status;
use api::typed::core_v1::{Node, Secret};
use apiserver::authentication::agent::AgentCertificate;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use consensus::{Member, MembershipEntry};
use feed::rejection::Rejection;
use link::error::LinkError;
use model::command::{Change, Condition, Outcome, Write};
use model::object::key::Key;
use model::reserved_names::{JOIN_TOKEN_HASH, JOIN_TOKEN_PREFIX};
use model::revision::Millis;
use pki::authority::Authority;
use pki::error::PkiError;
use pki::token::{Role, StoredToken, Token};
use serde_json::{Value, json};
use store::view::View;

use crate::submit::{Actor, command, submit};

const NAMESPACE: &str = "kube-system";
/// Keys for the name and the public key hash of the machine that used the token.
const USED_BY: &str = "used-by";
const USED_KEY: &str = "used-key";
/// The key that marks a token whose machine has registered its Node.
const REGISTERED: &str = "registered";
/// The key for the only name under which the token admits a node.
const NODE: &str = "node";
/// The key that marks a token whose machine took an existing Node. It has that Node's last join.
const PREDECESSOR: &str = "predecessor";

/// Whose place the machine of a token may take.
#[derive(Clone, Copy)]
pub(crate) enum Replaces<'a> {
    Nobody,
    Member(u64),
    Node(&'a str),
}

fn key(id: &str) -> Key {
    Key::new(Secret::RESOURCE, NAMESPACE, &format!("{JOIN_TOKEN_PREFIX}{id}"))
}

/// Creates the tokens of new nodes, for code that may otherwise write only as the leader.
#[derive(Clone)]
pub(crate) struct NodeTokens(Member);

impl NodeTokens {
    pub(crate) fn new(member: Member) -> Self {
        Self(member)
    }

    pub(crate) async fn create(
        &self,
        by: Actor<'_>,
        authority: &Authority,
        valid_ms: u64,
        node: &str,
    ) -> Result<Token, Status> {
        create(&self.0, by, authority, Role::Node, valid_ms, Replaces::Node(node)).await
    }

    /// The link addresses at which a token is accepted.
    pub(crate) fn members(&self) -> Vec<String> {
        self.0.members().into_iter().map(|entry| entry.info.link).collect()
    }
}

/// Creates a token and stores its hash.
///
/// # Errors
/// If the write cannot be committed.
pub(crate) async fn create(
    member: &Member,
    by: Actor<'_>,
    authority: &Authority,
    role: Role,
    valid_ms: u64,
    replaces: Replaces<'_>,
) -> Result<Token, Status> {
    let pin = authority.pin().map_err(|why| Status::internal(why.to_string()))?;
    let expires = Millis(member.now().0.saturating_add(valid_ms));
    // All 128 bits must be unpredictable.
    let secret = (u128::from(rt::random()) << 64) | u128::from(rt::random());
    let token = Token::new(role, secret, rt::random(), expires, pin);
    let member_id = if let Replaces::Member(id) = replaces { Some(id) } else { None };
    let mut object = object(&token, &token.to_stored(&authority.token_key(), member_id));
    if let Replaces::Node(name) = replaces {
        Secret::FIELD.data().insert(&mut object, NODE, STANDARD.encode(name));
    }
    let writes = vec![api::writes::create(Secret::RESOURCE, &object)?];
    let read = member.view().revision();
    match submit(member, by, read, writes).await {
        Ok(Outcome::Done { .. }) => Ok(token),
        Ok(Outcome::Refused { .. }) => {
            Err(Status::unavailable("another token has the same random ID; retry"))
        }
        Err(error) => Err(Status::unavailable(format!("cannot store the token: {error}"))),
    }
}

/// Builds the Secret of a new token.
fn object(token: &Token, kept: &StoredToken) -> Value {
    let data = |text: &str| STANDARD.encode(text);
    let mut object = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "bootstrap.kubernetes.io/token",
        "metadata": {"namespace": NAMESPACE, "name": &*key(&token.id).name},
        "data": {
            "token-id": data(&token.id), JOIN_TOKEN_HASH: data(&kept.hash),
            "role": data(kept.role.text()), "expiration": data(&kept.expires.rfc3339()),
        },
    });
    if let Some(id) = kept.replaces {
        Secret::FIELD.data().insert(&mut object, "replaces", data(&id.to_string()));
    }
    object
}

/// Decodes one entry of the Secret's data.
fn decoded(secret: Secret<'_>, key: &str) -> Option<String> {
    String::from_utf8(STANDARD.decode(secret.data().get(key)?).ok()?).ok()
}

/// The stored record of a token.
pub(crate) fn kept(view: &View, id: &str) -> Option<StoredToken> {
    let secret = view.get_key(&key(id))?.value();
    let secret = Secret::new(&secret);
    Some(StoredToken {
        role: Role::parse(&decoded(secret, "role")?)?,
        expires: Millis::parse(&decoded(secret, "expiration")?)?,
        replaces: decoded(secret, "replaces").and_then(|id| id.parse().ok()),
        hash: decoded(secret, JOIN_TOKEN_HASH)?,
    })
}

/// Marks the token as used by `name` with this public key (PEM). The same machine may retry,
/// because the first response may be lost.
///
/// # Errors
/// If another machine has used the token, or the write cannot be committed.
pub(crate) async fn redeem(
    member: &Member,
    view: &View,
    token: &Token,
    name: &str,
    public_pem: &str,
) -> Result<(), LinkError> {
    let key = key(&token.id);
    let secret = view.get_key(&key).ok_or_else(|| used("another machine"))?;
    let mut value = secret.value();
    let fingerprint = blake3::hash(public_pem.as_bytes()).to_hex().to_string();

    // A used token allows only a retry: with the same name and key, and before the machine has
    // registered its Node. Later, a deleted node could come back with it.
    if let Some(by) = decoded(Secret::new(&value), USED_BY) {
        let is_same_machine =
            by == name && decoded(Secret::new(&value), USED_KEY).as_deref() == Some(&fingerprint);
        let is_retry = is_same_machine && is_registered(view, &token.id) != Some(true);
        return if is_retry { Ok(()) } else { Err(used(&by)) };
    }

    // If the machine takes an existing Node, the token notes from which join. `check_node` then
    // refuses a retry after a third machine has taken that Node.
    if let Some(join) = last_join(view, name) {
        Secret::FIELD.data().insert(&mut value, PREDECESSOR, STANDARD.encode(join));
    }
    Secret::FIELD.data().insert(&mut value, USED_BY, STANDARD.encode(name));
    Secret::FIELD.data().insert(&mut value, USED_KEY, STANDARD.encode(fingerprint));

    // The update depends on the Secret's revision, so of two concurrent machines one is refused.
    let write = api::writes::update(secret, &value);
    let writes = vec![write.map_err(|error| LinkError::Refused(error.to_string()))?];
    let actor = format!("system:bootstrap:{}", token.id);
    let role = token.role.text();
    let by = Actor { actor: &actor, agent: "rutter" };
    match command(member, by, view.revision(), &format!("{role} {name} joins"), writes).await {
        Ok(Outcome::Done { .. }) => Ok(()),
        Ok(Outcome::Refused { .. }) => Err(used("another machine at the same moment")),
        Err(error) => Err(LinkError::Refused(format!(
            "the log cannot be written at the moment ({error}); try again"
        ))),
    }
}

/// Returns the refusal of a token that the machine `by` has used.
fn used(by: &str) -> LinkError {
    LinkError::Pki(PkiError::Token(format!(
        "it was used by {by}; make a new one with `rutter token`"
    )))
}

/// Returns the join through which the Node's present machine came, or `None` without a Node.
fn last_join(view: &View, name: &str) -> Option<String> {
    let node = view.get(Node::RESOURCE, "", name)?;
    Some(AgentCertificate::for_node(node).join.unwrap_or_else(|| "none".into()))
}

/// Checks that the token admits a node of this name. An existing Node gives its machine the Secrets
/// of its pods, so it needs a token that was made for it.
///
/// # Errors
/// If the token is for another name, or another machine has taken the Node since it was used.
pub(crate) fn check_node(view: &View, id: &str, name: &str) -> Result<(), LinkError> {
    let secret = view.get_key(&key(id)).map(|secret| secret.value()).unwrap_or_default();
    let [node, used_by, predecessor] =
        [NODE, USED_BY, PREDECESSOR].map(|key| decoded(Secret::new(&secret), key));
    let problem = match (node, last_join(view, name)) {
        (Some(other), _) if other != name => format!("the token is for node {other}"),
        (_, None) => return Ok(()),
        // `redeem` decides about a repeated request.
        (_, Some(join)) if join.starts_with(&format!("{id}@")) => return Ok(()),
        (Some(_), join) if used_by.is_none() || join == predecessor => return Ok(()),
        _ => format!("node {name} already exists"),
    };
    Err(LinkError::Refused(format!(
        "{problem}: choose another name, or make a token with `rutter token --node {name}`"
    )))
}

/// Whether the token's machine has never had a Node; `None` if the token does not exist.
pub(crate) fn may_create_node(view: &View, id: &str) -> Option<bool> {
    let secret = view.get_key(&key(id))?.value();
    Some([REGISTERED, PREDECESSOR].iter().all(|key| Secret::new(&secret).data().get(key).is_none()))
}

/// Whether the token's machine has registered its Node; `None` if the token does not exist.
fn is_registered(view: &View, id: &str) -> Option<bool> {
    let secret = view.get_key(&key(id))?.value();
    Some(Secret::new(&secret).data().get(REGISTERED).is_some())
}

/// The write after which the token and its certificate cannot create a Node again; `None` if none
/// is needed.
pub(crate) fn mark_registered(view: &View, id: &str) -> Result<Option<Write>, Rejection> {
    let (Some(false), Some(secret)) = (is_registered(view, id), view.get_key(&key(id))) else {
        return Ok(None);
    };
    let mut value = secret.value();
    Secret::FIELD.data().insert(&mut value, REGISTERED, STANDARD.encode("true"));
    api::writes::update(secret, &value)
        .map(Some)
        .map_err(|source| Rejection::UnstorableUpdate { key: secret.key.clone(), source })
}

/// Deletes the tokens with which the member `name` has joined. After its removal they would look
/// like those of a join that is still under way, which the machine may retry.
///
/// # Errors
/// If the write cannot be committed.
pub(crate) async fn withdraw(member: &Member, by: Actor<'_>, name: &str) -> Result<(), Status> {
    let view = member.view();
    let mut writes = Vec::new();
    for secret in view.list(Secret::RESOURCE, Some(NAMESPACE)) {
        let Some(id) = secret.key.name.strip_prefix(JOIN_TOKEN_PREFIX) else { continue };
        let is_for_member = kept(&view, id).is_some_and(|token| token.role == Role::Member);
        let used_by = decoded(Secret::new(&secret.value()), USED_BY);
        if is_for_member && used_by.as_deref() == Some(name) {
            let key = secret.key.clone();
            writes.push(Write { key, condition: Condition::Exists, change: Change::Delete });
        }
    }
    if writes.is_empty() {
        return Ok(());
    }
    match submit(member, by, view.revision(), writes).await {
        Ok(Outcome::Done { .. }) => Ok(()),
        Ok(Outcome::Refused { .. }) => {
            Err(Status::unavailable("the member's join token has just changed; retry"))
        }
        Err(error) => Err(Status::unavailable(format!("cannot delete the join token: {error}"))),
    }
}

/// Lists the stored tokens without their hashes.
pub(crate) fn list(view: &View) -> Vec<Value> {
    let names = view
        .list(Secret::RESOURCE, Some(NAMESPACE))
        .filter_map(|secret| secret.key.name.strip_prefix(JOIN_TOKEN_PREFIX));
    names.filter_map(|id| describe(view, id)).collect()
}

/// Whether a machine that the cluster does not know yet can still use a token.
pub(crate) fn is_join_pending(view: &View, now: Millis, members: &[MembershipEntry]) -> bool {
    let is_pending = |id: &str| {
        let Some(token) = kept(view, id).filter(|token| now < token.expires) else { return false };
        let secret = view.get_key(&key(id)).map(|secret| secret.value()).unwrap_or_default();
        match (decoded(Secret::new(&secret), USED_BY), token.role) {
            (None, _) => true,
            (Some(_), Role::Node) => is_registered(view, id) != Some(true),
            // The member that is being replaced has the same name.
            (Some(name), Role::Member) => !members
                .iter()
                .any(|entry| entry.info.name == name && Some(entry.info.id) != token.replaces),
        }
    };
    let secrets = view.list(Secret::RESOURCE, Some(NAMESPACE));
    secrets.filter_map(|secret| secret.key.name.strip_prefix(JOIN_TOKEN_PREFIX)).any(is_pending)
}

/// Describes one token for the operator. Returns `None` if the Secret is not that of a join token.
fn describe(view: &View, id: &str) -> Option<Value> {
    let kept = kept(view, id)?;
    let used = decoded(Secret::new(&view.get_key(&key(id))?.value()), USED_BY);
    Some(json!({
        "id": id, "role": kept.role.text(), "expires": kept.expires.rfc3339(),
        "usedBy": used,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BY: Actor<'_> = Actor { actor: "ann", agent: "a test" };

    #[tokio::test]
    async fn a_token_is_stored_without_its_secret_and_verifies() {
        let member = Member::standalone();
        let now = rt::wall();
        let authority = Authority::generate("c", now).expect("founds");
        let token = create(&member, BY, &authority, Role::Node, 60_000, Replaces::Nobody)
            .await
            .expect("made");
        let replacement =
            create(&member, BY, &authority, Role::Member, 60_000, Replaces::Member(7))
                .await
                .expect("made");
        let view = member.view();
        let secret = authority.token_key();
        assert_eq!(kept(&view, &replacement.id).expect("kept").replaces, Some(7));
        assert_eq!(
            replacement.check(kept(&view, &replacement.id).as_ref(), &secret, Role::Member, now),
            Ok(())
        );
        assert_eq!(token.check(kept(&view, &token.id).as_ref(), &secret, Role::Node, now), Ok(()));
        assert!(token.check(kept(&view, &token.id).as_ref(), &secret, Role::Member, now).is_err());
        let printed = token.to_string();
        let secret = printed.split('.').nth(3).expect("a secret");
        let stored = String::from_utf8_lossy(&view.get_key(&key(&token.id)).expect("kept").bytes)
            .into_owned();
        assert!(!stored.contains(secret) && !stored.contains(&STANDARD.encode(secret)));
        let shown = json!({
            "id": token.id, "role": "node", "expires": token.expires.rfc3339(), "usedBy": null,
        });
        assert!(list(&view).contains(&shown));
        assert_eq!(kept(&view, "zzzzzz"), None);
    }

    #[tokio::test]
    async fn a_join_is_pending_until_its_token_expires_or_its_node_is_registered() {
        let member = Member::standalone();
        let authority = Authority::generate("c", rt::wall()).expect("founds");
        let is_pending = |now| is_join_pending(&member.view(), now, &[]);
        assert!(!is_pending(member.now()));

        let token = create(&member, BY, &authority, Role::Node, 60_000, Replaces::Nobody)
            .await
            .expect("made");
        assert!(is_pending(member.now()) && !is_pending(token.expires));
        redeem(&member, &member.view(), &token, "n1", "a key").await.expect("redeems");
        assert!(is_pending(member.now()), "no Node has the machine's address yet");

        let view = member.view();
        let write = mark_registered(&view, &token.id).expect("valid").expect("a write");
        submit(&member, BY, view.revision(), vec![write]).await.expect("commits");
        assert!(!is_pending(member.now()));
    }

    #[tokio::test]
    async fn the_token_of_a_removed_member_is_not_pending_again() {
        let member = Member::standalone();
        let authority = Authority::generate("c", rt::wall()).expect("founds");
        let token = create(&member, BY, &authority, Role::Member, 60_000, Replaces::Nobody)
            .await
            .expect("made");
        redeem(&member, &member.view(), &token, "m2", "a key").await.expect("redeems");

        for (removed, is_pending) in [("m3", true), ("m2", false)] {
            withdraw(&member, BY, removed).await.expect("commits");
            assert_eq!(is_join_pending(&member.view(), member.now(), &[]), is_pending);
        }
    }

    #[tokio::test]
    async fn a_token_admits_only_one_machine() {
        let member = Member::standalone();
        let authority = Authority::generate("c", rt::wall()).expect("founds");
        let token = create(&member, BY, &authority, Role::Member, 60_000, Replaces::Nobody)
            .await
            .expect("made");
        let before = member.view();
        let spend = async |view: &View, name: &str, key: &str| {
            redeem(&member, view, &token, name, key).await
        };
        assert_eq!(spend(&before, "m2", "a key").await, Ok(()));
        assert_eq!(
            spend(&member.view(), "m2", "a key").await,
            Ok(()),
            "the answer may have been lost"
        );
        // Another name, another key, and a view from before the token was used.
        for (view, name, key) in
            [(&member.view(), "m3", "a key"), (&member.view(), "m2", "b"), (&before, "m3", "b")]
        {
            let message = spend(view, name, key).await.expect_err("it is used").to_string();
            assert!(message.contains("it was used by"), "{message}");
        }
        let list = list(&member.view());
        assert_eq!(list[0]["usedBy"], "m2");
    }
}
