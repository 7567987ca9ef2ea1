//! The RBAC authorizer. It keeps an index of roles and bindings, and updates it incrementally to
//! the caller's view before each decision.
use api::authorization::AuthorizationAttributes;
use api::rbac::rule::Rule;
use api::rbac::{CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, GROUP, ROLE_BINDINGS, ROLES};
use api::unstructured::text;
use api::user::UserInfo;
use model::object::Object;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock};
use store::view::{ResourceSubset, View};

const RESOURCES: [&str; 4] = [CLUSTER_ROLES, CLUSTER_ROLE_BINDINGS, ROLES, ROLE_BINDINGS];

/// Caches the roles and bindings of the most recently used view.
#[derive(Debug, Default)]
pub struct RbacAuthorizer(RwLock<RbacIndex>);

#[derive(Debug, Default)]
struct RbacIndex {
    /// The objects from which the index was built.
    part: ResourceSubset,
    /// By namespace and name; ClusterRoles have no namespace.
    roles: BTreeMap<Box<str>, BTreeMap<Box<str>, Arc<[Rule]>>>,
    /// By namespace; ClusterRoleBindings are under the empty namespace.
    grants: BTreeMap<Box<str>, Subjects>,
}

#[derive(Debug, Default)]
struct Subjects {
    users: BTreeMap<Box<str>, Vec<Grant>>,
    groups: BTreeMap<Box<str>, Vec<Grant>>,
}

/// One subject's role from one binding.
#[derive(Debug)]
struct Grant {
    binding: Box<str>,
    cluster_role: bool,
    role: Box<str>,
    reason: Arc<str>,
}

/// A user's rules in a namespace, and messages about bound roles that do not exist.
#[derive(Debug, Default)]
pub struct EffectiveRules {
    pub rules: Vec<Rule>,
    pub missing: Vec<String>,
}

/// The objects of one resource that a user may read.
#[derive(Debug)]
pub(crate) enum ReadableNames {
    All,
    Only(BTreeSet<Box<str>>),
}

impl RbacAuthorizer {
    /// Returns a description of the binding that allows the request.
    ///
    /// # Errors
    /// The reason for the denial; usually empty.
    pub fn authorize(
        &self,
        view: &View,
        user: &UserInfo,
        attributes: &AuthorizationAttributes<'_>,
    ) -> Result<Arc<str>, String> {
        self.with_index(view, |index| index.authorize(user, attributes))
    }

    /// Whether the request would be allowed in at least one namespace.
    #[must_use]
    pub(crate) fn allows_in_any_namespace(
        &self,
        view: &View,
        user: &UserInfo,
        attributes: &AuthorizationAttributes<'_>,
    ) -> bool {
        self.with_index(view, |index| {
            let mut namespaces = index.grants.keys();
            namespaces.any(|namespace| {
                index.authorize(user, &AuthorizationAttributes { namespace, ..*attributes }).is_ok()
            })
        })
    }

    /// All rules of `user` in `namespace`; only the cluster-wide rules if it is empty.
    #[must_use]
    pub(crate) fn effective_rules(
        &self,
        view: &View,
        user: &UserInfo,
        namespace: &str,
    ) -> EffectiveRules {
        self.with_index(view, |index| {
            let mut effective = EffectiveRules::default();
            for (scope, grant) in index.grants(user, namespace) {
                match index.rules(scope, grant) {
                    Some(rules) => effective.rules.extend(rules.iter().cloned()),
                    None => effective.missing.push(role_not_found(grant)),
                }
            }
            effective.missing.dedup();
            effective
        })
    }

    /// The objects that `user` can find in `namespace`; only by cluster-wide rules if it is empty.
    /// These are all if the user may list them, and otherwise those that a rule with `get` or
    /// `list` names. A rule with only `get` and without names reveals no object.
    pub(crate) fn readable_names(
        &self,
        view: &View,
        user: &UserInfo,
        namespace: &str,
        (group, resource): (&str, &str),
    ) -> ReadableNames {
        self.with_index(view, |index| {
            let mut seen = BTreeSet::new();
            let mut names = BTreeSet::new();
            let grants = index.grants(user, namespace);
            let grants = grants.filter(|(_, grant)| seen.insert((grant.cluster_role, &grant.role)));
            let roles = grants.filter_map(|(scope, grant)| index.rules(scope, grant));
            for rule in roles.flat_map(|rules| rules.iter()) {
                let name = rule.names.first().map_or("", |name| name);
                let allows = |verb: &str| rule.allows(verb, group, resource, "", name);
                if rule.names.is_empty() && allows("list") {
                    return ReadableNames::All;
                }
                if allows("get") || allows("list") {
                    names.extend(rule.names.iter().cloned());
                }
            }
            ReadableNames::Only(names)
        })
    }

    fn with_index<T>(&self, view: &View, ask: impl FnOnce(&RbacIndex) -> T) -> T {
        if let Ok(index) = self.0.read()
            && index.part.is_current(view)
        {
            return ask(&index);
        }
        let poisoned = self.0.is_poisoned();
        let mut index = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if poisoned {
            // A panic interrupted an update: rebuild the index.
            *index = RbacIndex::default();
            self.0.clear_poison();
        }
        index.update(view);
        ask(&index)
    }
}

impl RbacIndex {
    /// Updates the index to `view`, which may be newer or older.
    fn update(&mut self, view: &View) {
        let part = view.part(&RESOURCES);
        let old = std::mem::replace(&mut self.part, part.clone());
        for (before, after) in old.diff(&part) {
            if let Some(before) = before {
                self.remove_object(before);
            }
            if let Some(after) = after {
                self.insert_object(after);
            }
        }
    }

    fn insert_object(&mut self, object: &Object) {
        let key = &object.key;
        let value = object.value();
        if matches!(&*key.resource, ROLES | CLUSTER_ROLES) {
            let roles = self.roles.entry((*key.namespace).into()).or_default();
            roles.insert((*key.name).into(), Rule::all_of(&value).into());
            return;
        }
        let subjects = self.grants.entry((*key.namespace).into()).or_default();
        let role = &value["roleRef"];
        for (subject, reason) in grants(object, &value) {
            let grant = Grant {
                binding: (*key.name).into(),
                cluster_role: role["kind"] == "ClusterRole",
                role: role["name"].as_str().unwrap_or_default().into(),
                reason,
            };
            let (of_kind, name) = subjects.of(subject);
            of_kind.entry(name).or_default().push(grant);
        }
    }

    fn remove_object(&mut self, object: &Object) {
        let key = &object.key;
        if matches!(&*key.resource, ROLES | CLUSTER_ROLES) {
            if let Some(roles) = self.roles.get_mut(&*key.namespace) {
                roles.remove(&*key.name);
            }
            return;
        }
        let Some(subjects) = self.grants.get_mut(&*key.namespace) else { return };
        for (subject, _) in grants(object, &object.value()) {
            let (of_kind, name) = subjects.of(subject);
            if let Some(grants) = of_kind.get_mut(&name) {
                grants.retain(|grant| *grant.binding != *key.name);
                if grants.is_empty() {
                    of_kind.remove(&name);
                }
            }
        }
        if subjects.users.is_empty() && subjects.groups.is_empty() {
            self.grants.remove(&*key.namespace);
        }
    }

    /// The user's cluster-wide grants, then those in `namespace`, each with its scope.
    fn grants<'a>(
        &'a self,
        user: &'a UserInfo,
        namespace: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Grant)> {
        let scopes = [Some(""), Some(namespace).filter(|namespace| !namespace.is_empty())];
        scopes.into_iter().flatten().flat_map(move |scope| {
            let subjects = self.grants.get(scope);
            let own = subjects.and_then(|subjects| subjects.users.get(&user.name));
            let shared = subjects.into_iter().flat_map(|subjects| {
                user.groups.iter().filter_map(|group| subjects.groups.get(group))
            });
            own.into_iter().chain(shared).flatten().map(move |grant| (scope, grant))
        })
    }

    fn rules(&self, scope: &str, grant: &Grant) -> Option<&Arc<[Rule]>> {
        self.roles.get(if grant.cluster_role { "" } else { scope })?.get(&grant.role)
    }

    fn authorize(
        &self,
        user: &UserInfo,
        attributes: &AuthorizationAttributes<'_>,
    ) -> Result<Arc<str>, String> {
        let mut missing = Vec::new();
        for (scope, grant) in self.grants(user, attributes.namespace) {
            match self.rules(scope, grant) {
                Some(rules) if any_allows(rules, attributes) => return Ok(grant.reason.clone()),
                Some(_) => {}
                None => missing.push(role_not_found(grant)),
            }
        }
        Err(missing_roles_message(missing))
    }
}

#[must_use]
pub(crate) fn any_allows(rules: &[Rule], attributes: &AuthorizationAttributes<'_>) -> bool {
    let AuthorizationAttributes { verb, group, resource, subresource, name, path, .. } =
        *attributes;
    if path.is_empty() {
        return rules.iter().any(|rule| rule.allows(verb, group, resource, subresource, name));
    }
    rules.iter().any(|rule| rule.allows_path(verb, path))
}

enum Subject {
    User(Box<str>),
    Group(Box<str>),
}

impl Subjects {
    fn of(&mut self, subject: Subject) -> (&mut BTreeMap<Box<str>, Vec<Grant>>, Box<str>) {
        match subject {
            Subject::User(name) => (&mut self.users, name),
            Subject::Group(name) => (&mut self.groups, name),
        }
    }
}

/// The subjects of a binding, each with Kubernetes' "allowed by" message.
fn grants(object: &Object, binding: &Value) -> Vec<(Subject, Arc<str>)> {
    let namespace = &*object.key.namespace;
    let name = &*object.key.name;
    let role = &binding["roleRef"];
    let role_kind = text(role, "kind");
    let role_name = text(role, "name");
    let (kind, binding_name) = match namespace {
        "" => ("ClusterRoleBinding", name.to_owned()),
        namespace => ("RoleBinding", format!("{name}/{namespace}")),
    };
    let reason = |what: &str, subject: &str| {
        format!(
            "RBAC: allowed by {kind} {binding_name:?} of {role_kind} {role_name:?} to {what} \
            {subject:?}"
        )
        .into()
    };
    let grant = |subject: &Value| {
        let name = text(subject, "name");
        match text(subject, "kind") {
            "User" => Some((Subject::User(name.into()), reason("User", name))),
            "Group" => Some((Subject::Group(name.into()), reason("Group", name))),
            "ServiceAccount" => {
                let own = text(subject, "namespace");
                let at = if own.is_empty() { namespace } else { own };
                let user = format!("system:serviceaccount:{at}:{name}");
                (!at.is_empty()).then(|| {
                    (Subject::User(user.into()), reason("ServiceAccount", &format!("{name}/{at}")))
                })
            }
            _ => None,
        }
    };
    binding["subjects"].as_array().into_iter().flatten().filter_map(grant).collect()
}

fn role_not_found(grant: &Grant) -> String {
    let kind = if grant.cluster_role { "clusterrole" } else { "role" };
    format!("{kind}.{GROUP} {:?} not found", grant.role)
}

/// Kubernetes' message about missing roles; empty if none is missing.
fn missing_roles_message(mut missing: Vec<String>) -> String {
    missing.dedup();
    match &missing[..] {
        [] => String::new(),
        [one] => format!("RBAC: {one}"),
        many => format!("RBAC: [{}]", many.join(", ")),
    }
}
