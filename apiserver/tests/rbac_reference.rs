//! After any sequence of changes, the indexed authorizer agrees with one that reads every
//! object for each decision.

use api::authorization::AuthorizationAttributes;
use api::rbac::{CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, ROLE_BINDINGS, ROLES};
use api::user::UserInfo;
use apiserver::authorizers::rbac::RbacAuthorizer;
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use proptest::prelude::*;
use serde_json::{Value, json};
use store::view::View;

#[derive(Clone, Debug)]
enum Step {
    Put(&'static str, &'static str, &'static str, Value),
    Remove(&'static str, &'static str, &'static str),
    Ask(Box<UserInfo>, [String; 5], Option<String>),
}

fn pick(choices: &'static [&'static str]) -> impl Strategy<Value = &'static str> {
    prop::sample::select(choices)
}

fn picks(choices: &'static [&'static str]) -> impl Strategy<Value = Vec<&'static str>> {
    prop::collection::vec(pick(choices), 0..3)
}

fn rule() -> impl Strategy<Value = Value> {
    let paths = picks(&["/a", "/a/*", "*", "/b*"]);
    let lists = (
        picks(&["get", "list", "*"]),
        picks(&["", "g", "*"]),
        picks(&["r", "r/s", "*/s", "*"]),
        picks(&["x", "y"]),
        paths,
    );
    lists.prop_map(|(verbs, groups, resources, names, paths)| {
        json!({
            "verbs": verbs, "apiGroups": groups, "resources": resources, "resourceNames": names,
            "nonResourceURLs": paths,
        })
    })
}

fn subject() -> impl Strategy<Value = Value> {
    let kinds = pick(&["User", "Group", "ServiceAccount"]);
    (kinds, pick(&["u", "v", "g"]), pick(&["", "n", "m"])).prop_map(
        |(kind, name, namespace)| json!({"kind": kind, "name": name, "namespace": namespace}),
    )
}

fn collection() -> impl Strategy<Value = (&'static str, &'static str)> {
    let kinds = [
        (CLUSTER_ROLES, ""),
        (CLUSTER_ROLE_BINDINGS, ""),
        (ROLES, "n"),
        (ROLE_BINDINGS, "n"),
        (ROLES, "m"),
        (ROLE_BINDINGS, "m"),
    ];
    prop::sample::select(kinds.to_vec())
}

fn step() -> impl Strategy<Value = Step> {
    let name = || pick(&["one", "two"]);
    let content = (
        prop::collection::vec(rule(), 0..3),
        prop::collection::vec(subject(), 0..3),
        name(),
        any::<bool>(),
    );
    let put = (collection(), name(), content).prop_map(
        |((resource, namespace), name, (rules, subjects, role, cluster))| {
            let kind = if cluster || namespace.is_empty() { "ClusterRole" } else { "Role" };
            let value = json!({
                "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "X",
                "metadata": {"name": name, "namespace": namespace},
                "rules": rules, "subjects": subjects,
                "roleRef": {"kind": kind, "name": role},
            });
            Step::Put(resource, namespace, name, value)
        },
    );
    let users = pick(&["u", "v", "system:serviceaccount:n:u", "system:serviceaccount:m:v"]);
    let what = (
        pick(&["get", "list"]),
        pick(&["", "g"]),
        pick(&["r", "q"]),
        pick(&["", "s"]),
        pick(&["", "x", "y"]),
    );
    let asks = (
        users,
        picks(&["g", "h"]),
        what,
        pick(&["", "n", "m"]),
        prop::option::of(pick(&["/a", "/a/b", "/b", "/c"])),
    );
    let ask = asks.prop_map(|(user, groups, what, namespace, path)| {
        let (verb, group, resource, subresource, name) = what;
        let user = UserInfo {
            groups: groups.into_iter().map(Into::into).collect(),
            ..UserInfo::new(user, &[])
        };
        let mut choices = [verb, group, resource, subresource, name].map(str::to_owned);
        choices[1] = format!("{group}|{namespace}");
        Step::Ask(Box::new(user), choices, path.map(str::to_owned))
    });
    let remove = (collection(), name())
        .prop_map(|((resource, namespace), name)| Step::Remove(resource, namespace, name));
    prop_oneof![4 => put, 1 => remove, 4 => ask]
}

fn list<'a>(value: &'a Value, field: &str) -> Vec<&'a str> {
    value[field].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// The reference implementation: scans every binding, subject and rule.
fn reference_authorize(
    view: &View,
    user: &UserInfo,
    attempt: &AuthorizationAttributes<'_>,
) -> bool {
    let bound = |binding: &Value, namespace: &str| {
        binding["subjects"].as_array().into_iter().flatten().any(|subject| {
            let name = subject["name"].as_str().unwrap_or_default();
            match subject["kind"].as_str() {
                Some("User") => name == &*user.name,
                Some("Group") => user.in_group(name),
                Some("ServiceAccount") => {
                    let own = subject["namespace"].as_str().unwrap_or_default();
                    let at = if own.is_empty() { namespace } else { own };
                    !at.is_empty() && *user.name == *format!("system:serviceaccount:{at}:{name}")
                }
                _ => false,
            }
        })
    };
    let allows = |rule: &Value| {
        let any = |field: &str, text: &str| {
            list(rule, field).iter().any(|item| *item == "*" || *item == text)
        };
        if !attempt.path.is_empty() {
            let fits = |known: &str| {
                known == attempt.path
                    || known.strip_suffix('*').is_some_and(|start| attempt.path.starts_with(start))
            };
            return any("verbs", attempt.verb)
                && list(rule, "nonResourceURLs").into_iter().any(fits);
        }
        let whole = match attempt.subresource {
            "" => attempt.resource.to_owned(),
            sub => format!("{}/{sub}", attempt.resource),
        };
        let every = format!("*/{}", attempt.subresource);
        let names = list(rule, "resourceNames");
        any("verbs", attempt.verb)
            && any("apiGroups", attempt.group)
            && list(rule, "resources").iter().any(|item| {
                *item == "*" || *item == whole || !attempt.subresource.is_empty() && *item == every
            })
            && (names.is_empty() || names.contains(&attempt.name))
    };
    let grants = |binding: &Value, namespace: &str| {
        let name = binding["roleRef"]["name"].as_str().unwrap_or_default();
        let role = match binding["roleRef"]["kind"] == "Role" {
            true => view.get(ROLES, namespace, name),
            false => view.get(CLUSTER_ROLES, "", name),
        };
        let role = role.map(|role| role.value()).unwrap_or_default();
        bound(binding, namespace) && role["rules"].as_array().into_iter().flatten().any(allows)
    };
    let everywhere =
        view.list(CLUSTER_ROLE_BINDINGS, None).any(|binding| grants(&binding.value(), ""));
    let here = !attempt.namespace.is_empty()
        && view
            .list(ROLE_BINDINGS, Some(attempt.namespace))
            .any(|binding| grants(&binding.value(), attempt.namespace));
    everywhere || here
}

async fn write(member: &consensus::Member, id: usize, key: Key, change: Change) {
    let there = member.view().get_key(&key).map(|object| object.revision);
    let condition = match (&change, there) {
        (Change::Delete, None) => return,
        (_, None) => Condition::Absent,
        (_, Some(revision)) => Condition::Revision(revision),
    };
    let writes = vec![Write { key, condition, change }];
    let command = store::testing::command(id as u128 + 1, writes);
    member.submit(command).await.expect("it is written");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(192))]
    #[test]
    fn the_indexed_authorizer_agrees_with_the_reference(
        steps in prop::collection::vec(step(), 1..40),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            let member = consensus::Member::standalone();
            let policies = RbacAuthorizer::default();
            let first = member.view();
            for (at, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Put(resource, namespace, name, value) => {
                        let body = api::kinds::body(resource, &value).expect("a body");
                        write(&member, at, Key::new(resource, namespace, name), Change::Put(body))
                            .await;
                    }
                    Step::Remove(resource, namespace, name) => {
                        write(&member, at, Key::new(resource, namespace, name), Change::Delete)
                            .await;
                    }
                    Step::Ask(user, [verb, scope, resource, subresource, name], path) => {
                        let (group, namespace) = scope.split_once('|').expect("both");
                        let path = path.as_deref().unwrap_or_default();
                        let attempt = match path {
                            "" => AuthorizationAttributes {
                                verb: &verb,
                                group,
                                resource: &resource,
                                subresource: &subresource,
                                namespace,
                                name: &name,
                                ..AuthorizationAttributes::default()
                            },
                            path => AuthorizationAttributes {
                                verb: &verb,
                                path,
                                ..AuthorizationAttributes::default()
                            },
                        };
                        let view = member.view();
                        assert_eq!(
                            policies.authorize(&view, &user, &attempt).is_ok(),
                            reference_authorize(&view, &user, &attempt),
                            "{user:?} {attempt:?}"
                        );
                        if at % 7 == 0 {
                            // A decision on an old view must not corrupt the index for the
                            // current one.
                            assert!(policies.authorize(&first, &user, &attempt).is_err());
                        }
                    }
                }
            }
        });
    }
}
