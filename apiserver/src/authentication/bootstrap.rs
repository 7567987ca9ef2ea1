//! Bootstrap tokens (`abcdef.0123456789abcdef`), stored as Secrets in kube-system. A new machine
//! uses one to request its first certificate.
//!
//! Rutter's join tokens have the same Secret names, but store only a hash and are not valid here.
use super::authenticator::{Authenticator, TokenInfo, TokenResult};
use crate::encryption::Keys;
use api::user::UserInfo;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use consensus::Member;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::revision::Millis;
use ring::digest::{SHA256, digest};
use store::view::View;

const NAMESPACE: &str = "kube-system";
/// The group of all bootstrap token users, and the required prefix of their extra groups.
const GROUP: &str = "system:bootstrappers";

pub struct BootstrapTokens {
    member: Member,
    keys: Keys,
}

impl BootstrapTokens {
    #[must_use]
    pub fn new(member: Member, keys: Keys) -> Self {
        Self { member, keys }
    }
}

impl Authenticator for BootstrapTokens {
    fn authenticate<'a>(
        &'a self,
        token: &'a str,
        _audiences: &'a [String],
    ) -> BoxFuture<'a, TokenResult> {
        let result = async move {
            let Some((id, secret)) = split_token(token) else { return Ok(None) };
            let now = self.member.now();
            let mut user = check_secret(&self.member.view(), &self.keys, id, secret, now);
            if user.is_none() && self.member.leading().is_none() {
                // This follower may lag behind the member that created the token.
                user =
                    check_secret(&*self.member.linearizable().await?, &self.keys, id, secret, now);
            }
            Ok(user.map(|user| TokenInfo { user, audiences: Vec::new() }))
        };
        result.boxed()
    }
}

/// Splits a token into its id (6 characters) and secret (16 characters).
fn split_token(token: &str) -> Option<(&str, &str)> {
    let (id, secret) = token.split_once('.')?;
    let valid =
        |text: &str| text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    (id.len() == 6 && secret.len() == 16 && valid(id) && valid(secret)).then_some((id, secret))
}

fn check_secret(view: &View, keys: &Keys, id: &str, secret: &str, now: Millis) -> Option<UserInfo> {
    let object = view.get("secrets", NAMESPACE, &format!("bootstrap-token-{id}"))?;
    // Without its key the token cannot be checked, and is refused.
    let stored = keys.open(object).ok()?.value();
    let data = |field: &str| {
        String::from_utf8(STANDARD.decode(stored["data"][field].as_str()?).ok()?).ok()
    };
    let same = |left: &str, right: &str| {
        digest(&SHA256, left.as_bytes()).as_ref() == digest(&SHA256, right.as_bytes()).as_ref()
    };
    let good = object.facet.deleting.is_none()
        && stored["type"] == "bootstrap.kubernetes.io/token"
        // Compare digests, so that timing reveals nothing about the secret.
        && data("token-secret").is_some_and(|stored| !stored.is_empty() && same(&stored, secret))
        && data("token-id").is_some_and(|stored| stored == id)
        && data("expiration").is_none_or(|text| text.is_empty() || Millis::parse(&text) > Some(now))
        && data("usage-bootstrap-authentication").as_deref() == Some("true");
    if !good {
        return None;
    }
    let groups = groups(&data("auth-extra-groups").unwrap_or_default())?;
    let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
    Some(UserInfo::new(&format!("system:bootstrap:{id}"), &groups))
}

/// Returns `None` if an extra group is not allowed, which makes the token invalid.
fn groups(extra: &str) -> Option<Vec<String>> {
    let mut groups: Vec<String> = vec![GROUP.into()];
    for group in extra.split(',').filter(|group| !group.is_empty()) {
        let tail = group.strip_prefix("system:bootstrappers:")?;
        let valid =
            |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, ':' | '-');
        let ends = tail.starts_with(|c: char| c.is_ascii_alphanumeric())
            && tail.ends_with(|c: char| c.is_ascii_alphanumeric());
        if !ends || !tail.chars().all(valid) {
            return None;
        }
        groups.push(group.into());
    }
    Some(groups)
}
