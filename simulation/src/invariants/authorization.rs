//! Every successful read and write was allowed by RBAC.
//!
//! The note of a client's command names the rule that allowed it. A user outside `system:masters`
//! needs a Role in the namespace. This check evaluates Roles independently of the production code,
//! and trusts cluster-wide bindings.
use crate::evidence::Evidence;
use crate::evidence::api_calls::{ApiCall, PathTarget, parse_path};
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::repairs::AUTHOR_PREFIX;
use crate::workloads::{ACCOUNT_PARAMETER, HOSTILE, VERBS_NAMESPACE};
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const MASTERS: &str = "a member of system:masters";
const NODE: &str = "allowed by the Node authorizer";
const MAPS: &str = "configmaps";

/// The union of all versions of Roles and RoleBindings, because a member may authorize on a stale
/// view.
#[derive(Default)]
struct Permissions {
    /// Resources by namespace and role.
    roles: BTreeMap<(String, String), BTreeSet<String>>,
    /// Namespaces and roles by user.
    bound: BTreeMap<String, BTreeSet<(String, String)>>,
}

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let calls = evidence.api_calls.iter().try_for_each(check_call);
    earliest(&evidence.members, [check_writes(evidence), calls])
}

/// Checks each command against the permissions that had been granted before it.
fn check_writes(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut rights = Permissions::default();
    let reference = &evidence.members.reference;
    // A run may begin with objects, such as those of a backup.
    reference.events[..reference.begun.0].iter().for_each(|event| rights.fold(event));
    for command in &evidence.commands {
        rights.check_write(command)?;
        command
            .changes
            .iter()
            .filter(|event| event.event_type != EventType::Deleted)
            .for_each(|event| rights.fold(event));
    }
    Ok(())
}

/// Checks that a restricted user succeeded only on the ConfigMaps of the permitted namespace.
fn check_call(one: &ApiCall) -> Result<(), Counterexample> {
    // These accounts have other rights, which change. `api_linearizable` judges their calls.
    if one.parameter(ACCOUNT_PARAMETER).is_some() {
        return Ok(());
    }
    // A ClusterRoleBinding gives these users all rights.
    if one.by.starts_with(AUTHOR_PREFIX) {
        return Ok(());
    }
    let own = match parse_path(&one.path) {
        PathTarget::One(key) => *key.resource == *MAPS && *key.namespace == *VERBS_NAMESPACE,
        PathTarget::All { resource, namespace } => {
            resource == MAPS && namespace.as_deref() == Some(VERBS_NAMESPACE)
        }
        PathTarget::Other => false,
    };
    let own = own || one.by.ends_with(HOSTILE) && one.path.contains(HOSTILE);
    // A restricted user may not impersonate, so every such request must fail.
    let may = own && !one.by.contains(" as ");
    if one.by.is_empty() || one.code >= 300 || may {
        return Ok(());
    }
    Err(format!("{} may not {} {} but got status {}", one.by, one.method, one.path, one.code))
        .at_time(one.end)
}

impl Permissions {
    fn check_write(&self, command: &AppliedCommand) -> Result<(), Counterexample> {
        let note: Value = serde_json::from_str(&command.note).unwrap_or_default();
        // Commands of controllers and members have no audit id.
        if note["audit"].is_null() {
            return Ok(());
        }
        let first = command.changes.first();
        let (at, what) = first
            .map_or((0, String::new()), |event| (event.revision.0, event.object.key.to_string()));
        let wrong = |reason: &str| {
            Err(format!("{} wrote {what} at revision {at}: {reason}", command.actor))
                .at_revision(Revision(at))
        };
        let rule = note["rule"].as_str().unwrap_or_default();
        let bound = self.bound.get(&*command.actor);
        if rule.is_empty() {
            return wrong("no rule allowed it");
        }
        if rule == MASTERS && bound.is_none() || rule == NODE || rule.contains("ClusterRoleBinding")
        {
            return Ok(());
        }
        let within = |(namespace, role): &(String, String)| {
            let resources = self.roles.get(&(namespace.clone(), role.clone()));
            let has = |resource: &str| {
                resources.is_some_and(|all| all.contains(resource) || all.contains("*"))
            };
            command.changes.iter().all(|event| *event.object.key.namespace == **namespace)
                && command.changes.iter().any(|event| has(plural(&event.object.key.resource)))
        };
        if command.changes.is_empty() || bound.is_some_and(|bound| bound.iter().any(within)) {
            return Ok(());
        }
        wrong(&format!(
            "their roles are {:?}, but the note names the rule {rule:?}",
            bound.unwrap_or(&BTreeSet::new())
        ))
    }

    fn fold(&mut self, event: &WatchEvent) {
        let key = &event.object.key;
        let role_key = |name: &str| (key.namespace.to_string(), name.to_owned());
        let texts = |value: &Value| -> Vec<String> {
            value
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect()
        };
        match &*key.resource {
            "roles.rbac.authorization.k8s.io" => {
                let value = event.object.value();
                let resources = value["rules"].as_array().into_iter().flatten();
                let resources = resources.flat_map(|rule| texts(&rule["resources"]));
                self.roles.entry(role_key(&key.name)).or_default().extend(resources);
            }
            "rolebindings.rbac.authorization.k8s.io" => {
                let value = event.object.value();
                if value["roleRef"]["kind"] != "Role" {
                    return;
                }
                let role = role_key(value["roleRef"]["name"].as_str().unwrap_or_default());
                for subject in value["subjects"].as_array().into_iter().flatten() {
                    let text = |member: &str| subject[member].as_str().unwrap_or_default();
                    let name = match text("kind") {
                        "User" => text("name").to_owned(),
                        "ServiceAccount" => {
                            format!("system:serviceaccount:{}:{}", text("namespace"), text("name"))
                        }
                        _ => continue,
                    };
                    self.bound.entry(name).or_default().insert(role.clone());
                }
            }
            _ => {}
        }
    }
}

fn plural(resource: &str) -> &str {
    resource.split('.').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::json;

    fn map(namespace: &str) -> Value {
        json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"namespace": namespace, "name": "m"},
        })
    }

    fn builder() -> LogBuilder {
        let meta = json!({"namespace": VERBS_NAMESPACE, "name": "r"});
        let role = json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": meta,
            "rules": [{"apiGroups": [""], "resources": [MAPS], "verbs": ["*"]}],
        });
        let binding = json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": meta,
            "roleRef": {"kind": "Role", "name": "r"},
            "subjects": [{"kind": "User", "name": "bob"}],
        });
        LogBuilder::default().put("simulated", "roles.rbac.authorization.k8s.io", role).put(
            "simulated",
            "rolebindings.rbac.authorization.k8s.io",
            binding,
        )
    }

    fn checked(
        resource: &str,
        object: Value,
        actor: &str,
        rule: &str,
    ) -> Result<(), Counterexample> {
        let mut evidence = builder().put(actor, resource, object).build();
        let last = evidence.commands.last_mut().expect("a command was applied");
        last.note = json!({"audit": "1", "rule": rule}).to_string().into();
        check(&evidence)
    }

    #[test]
    fn violations_are_found() {
        const RULE: &str = "RBAC: allowed by RoleBinding \"r/verbs\" of Role \"r\" to User \"bob\"";
        assert_eq!(checked(MAPS, map(VERBS_NAMESPACE), "bob", RULE), Ok(()));
        assert_eq!(checked(MAPS, map("beside"), "simulated", MASTERS), Ok(()));
        let broken = |resource: &str, object: Value, actor: &str, rule: &str, word: &str| {
            let found = checked(resource, object, actor, rule)
                .err()
                .map(|found| found.text_at_revision(3))
                .unwrap_or_default();
            assert!(found.contains(word), "{word}: {found}");
        };
        broken(MAPS, map(VERBS_NAMESPACE), "simulated", "", "no rule");
        broken(MAPS, map("beside"), "bob", RULE, "their roles");
        broken(MAPS, map("beside"), "bob", MASTERS, "their roles");
        broken(MAPS, map(VERBS_NAMESPACE), "eve", RULE, "their roles");
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret",
            "metadata": {"namespace": VERBS_NAMESPACE, "name": "s"},
        });
        broken("secrets", secret, "bob", RULE, "their roles");
    }

    #[test]
    fn unauthorized_responses_are_found() {
        let returned = |by: &str, path: &str, code| {
            let method = "GET".to_owned();
            let path = path.to_owned();
            let by = by.to_owned();
            let api_calls = vec![ApiCall {
                begin: 0,
                end: 1,
                method,
                path,
                name: None,
                by,
                code,
                ..ApiCall::default()
            }];
            check(&Evidence { api_calls, ..builder().build() })
        };
        let own = "/api/v1/namespaces/verbs/configmaps/m";
        let other = "/api/v1/namespaces/beside/configmaps";
        assert_eq!(returned("bob", own, 200), Ok(()));
        assert_eq!(returned("bob", other, 403), Ok(()));
        assert_eq!(returned("", other, 200), Ok(()));
        assert!(
            returned("bob", other, 200).is_err()
                && returned("bob", "/api/v1/configmaps", 200).is_err()
        );
        assert!(returned("bob as simulated", own, 200).is_err());
    }
}
