//! The user of a request (Kubernetes' `user.Info`), and well-known user and group names.
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The result of authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserInfo {
    pub name: Box<str>,
    /// Empty if the authenticator provides none.
    pub uid: Box<str>,
    pub groups: Vec<Box<str>>,
    /// Further attributes, such as the pod that a token is bound to, or scopes.
    pub extra: BTreeMap<Box<str>, Vec<Box<str>>>,
}

/// The group that bypasses authorization.
pub const MASTERS: &str = "system:masters";
/// The group of the administrator certificates that members write. Its permissions come from a
/// ClusterRoleBinding, which can be deleted.
pub const ADMINISTRATORS: &str = "rutter:cluster-admins";
/// The group of node agents and kubelets.
pub const NODES: &str = "system:nodes";
/// The group of all authenticated users.
pub const AUTHENTICATED: &str = "system:authenticated";
/// The group of anonymous requests.
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
/// The key in `extra` that identifies the credential.
pub const CREDENTIAL: &str = "authentication.kubernetes.io/credential-id";
/// The key in `extra` that marks a Rutter node agent, which creates its Node over link and not over
/// HTTPS.
pub const AGENT: &str = "rutter.dev/agent";
/// The user name of anonymous requests.
pub const ANONYMOUS: &str = "system:anonymous";

impl UserInfo {
    #[must_use]
    pub fn new(name: &str, groups: &[&str]) -> Self {
        let mut groups: Vec<Box<str>> = groups.iter().map(|group| (*group).into()).collect();
        if groups.iter().all(|group| &**group != AUTHENTICATED) {
            groups.push(AUTHENTICATED.into());
        }
        Self { name: name.into(), uid: "".into(), groups, extra: BTreeMap::new() }
    }

    /// The user for the API server's own writes.
    #[must_use]
    pub fn cluster() -> Self {
        Self::new("system:apiserver", &[MASTERS])
    }

    /// The user of a request without credentials.
    #[must_use]
    pub fn anonymous() -> Self {
        let groups = vec![UNAUTHENTICATED.into()];
        Self { name: ANONYMOUS.into(), uid: "".into(), groups, extra: BTreeMap::new() }
    }

    /// The user as a `UserInfo` of authentication.k8s.io/v1.
    #[must_use]
    pub fn to_value(&self) -> Value {
        let texts =
            |list: &[Box<str>]| list.iter().map(|text| Value::from(&**text)).collect::<Vec<_>>();
        let mut value = json!({"username": &*self.name, "groups": texts(&self.groups)});
        if !self.uid.is_empty() {
            value["uid"] = (&*self.uid).into();
        }
        if !self.extra.is_empty() {
            let extra =
                self.extra.iter().map(|(name, values)| (name.to_string(), texts(values).into()));
            value["extra"] = Value::Object(extra.collect());
        }
        value
    }

    #[must_use]
    pub fn in_group(&self, group: &str) -> bool {
        self.groups.iter().any(|have| &**have == group)
    }

    /// Whether the user is an administrator, whom even an overloaded server serves.
    #[must_use]
    pub fn is_administrator(&self) -> bool {
        self.in_group(MASTERS) || self.in_group(ADMINISTRATORS)
    }

    /// The node name, if this is a node's user: `system:node:n1` in the group `system:nodes`.
    #[must_use]
    pub fn node(&self) -> Option<&str> {
        if self.in_group(NODES) { self.name.strip_prefix("system:node:") } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_named_by_user_and_group() {
        assert_eq!(UserInfo::new("system:node:n1", &[NODES]).node(), Some("n1"));
        assert_eq!(UserInfo::new("system:node:n1", &[]).node(), None);
    }
}
