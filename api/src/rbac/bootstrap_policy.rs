//! The default roles and bindings (`data/access.txt`; Kubernetes: `bootstrappolicy`) and their
//! reconciliation, which keeps additions by users and skips objects annotated with
//! `autoupdate: "false"`.
use super::rule::{Rule, missing};
use super::{CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, GROUP, ROLE_BINDINGS, ROLES, aggregation};
use serde_json::{Value, json};
use std::sync::LazyLock;

const DATA: &str = include_str!("../../data/access.txt");
/// The annotation that turns reconciliation of an object on or off.
const AUTO_UPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";
const READ: [&str; 3] = ["get", "list", "watch"];
const WRITE: [&str; 5] = ["create", "delete", "deletecollection", "patch", "update"];

static OBJECTS: LazyLock<Vec<(&'static str, Value)>> = LazyLock::new(parse_policy);

/// Returns each default role and binding with its storage resource. Aggregated roles already have
/// their rules.
#[must_use]
pub fn objects() -> &'static [(&'static str, Value)] {
    &OBJECTS
}

fn parse_policy() -> Vec<(&'static str, Value)> {
    let mut objects: Vec<(&'static str, Value)> = Vec::new();
    // Index of the role that the following rule lines belong to.
    let mut role = 0;
    for line in DATA.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let words: Vec<&str> = line.split_whitespace().collect();
        if line.starts_with(' ') {
            if let Some(rules) =
                objects.get_mut(role).and_then(|(_, role)| role["rules"].as_array_mut())
            {
                rules.push(rule(&words).to_value());
            }
            continue;
        }
        role = objects.len();
        match words[..] {
            ["ClusterRole", name, ref relations @ ..] => {
                objects.push((CLUSTER_ROLES, cluster_role(name, relations)))
            }
            ["Role", qualified_name] => {
                objects.push((ROLES, object("Role", qualified_name, "rules")))
            }
            ["Controller", name] => {
                let full = format!("system:controller:{name}");
                let subject = format!("ServiceAccount:kube-system/{name}");
                objects.push((CLUSTER_ROLES, cluster_role(&full, &[])));
                let kinds = ("ClusterRoleBinding", "ClusterRole");
                objects.push((CLUSTER_ROLE_BINDINGS, binding(kinds, &full, &full, &[&subject])));
            }
            ["ClusterRoleBinding", name, ref subjects @ ..] => {
                let kinds = ("ClusterRoleBinding", "ClusterRole");
                objects.push((CLUSTER_ROLE_BINDINGS, binding(kinds, name, name, subjects)));
            }
            ["RoleBinding", qualified_name, name, ref subjects @ ..] => {
                objects.push((
                    ROLE_BINDINGS,
                    binding(("RoleBinding", "Role"), qualified_name, name, subjects),
                ));
            }
            _ => {}
        }
    }
    aggregate_roles(&mut objects);
    objects
}

/// Fills in the rules of aggregated roles. Aggregation can be nested, so this repeats until nothing
/// changes.
fn aggregate_roles(objects: &mut [(&'static str, Value)]) {
    loop {
        let roles = objects
            .iter()
            .filter(|(resource, _)| *resource == CLUSTER_ROLES)
            .map(|(_, role)| role.clone());
        let mut roles: Vec<Value> = roles.collect();
        roles.sort_by(|one, other| {
            one["metadata"]["name"].as_str().cmp(&other["metadata"]["name"].as_str())
        });
        let mut changed = false;
        for (_, object) in objects.iter_mut() {
            let Some(rules) = aggregation::rules(object, &roles) else { continue };
            changed |= object["rules"].as_array() != Some(&rules);
            object["rules"] = rules.into();
        }
        if !changed {
            return;
        }
    }
}

/// `qualified_name` is `name` or `namespace/name`.
fn object(kind: &str, qualified_name: &str, field: &str) -> Value {
    let (namespace, name) = qualified_name.split_once('/').unwrap_or(("", qualified_name));
    let mut object = json!({
        "apiVersion": format!("{GROUP}/v1"), "kind": kind,
        "metadata": {
            "name": name,
            "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"},
            "annotations": {AUTO_UPDATE: "true"},
        },
        field: [],
    });
    if !namespace.is_empty() {
        object["metadata"]["namespace"] = namespace.into();
    }
    object
}

fn cluster_role(name: &str, relations: &[&str]) -> Value {
    let mut role = object("ClusterRole", name, "rules");
    let label = |to: &str| format!("rbac.authorization.k8s.io/aggregate-to-{to}");
    for relation in relations {
        match relation.split_once('-') {
            Some(("to", to)) => role["metadata"]["labels"][label(to)] = "true".into(),
            Some(("of", of)) => {
                let selector = json!({"matchLabels": {label(of): "true"}});
                append(&mut role["aggregationRule"]["clusterRoleSelectors"], vec![selector]);
            }
            _ => {}
        }
    }
    role
}

fn binding(
    (kind, role_kind): (&str, &str),
    qualified_name: &str,
    role: &str,
    subjects: &[&str],
) -> Value {
    let mut binding = object(kind, qualified_name, "subjects");
    binding["roleRef"] = json!({"apiGroup": GROUP, "kind": role_kind, "name": role});
    let subjects = subjects.iter().filter_map(|subject| {
        let (kind, name) = subject.split_once(':')?;
        Some(match name.split_once('/').filter(|_| kind == "ServiceAccount") {
            Some((namespace, name)) => json!({"kind": kind, "name": name, "namespace": namespace}),
            None => json!({"apiGroup": GROUP, "kind": kind, "name": name}),
        })
    });
    let subjects: Vec<Value> = subjects.collect();
    match (subjects.is_empty(), binding.as_object_mut()) {
        (true, Some(fields)) => {
            fields.remove("subjects");
        }
        _ => binding["subjects"] = subjects.into(),
    }
    binding
}

fn rule(words: &[&str]) -> Rule {
    let list = |text: &str| {
        let words = text.split(',').flat_map(|word| match word {
            "read" => READ.to_vec(),
            "write" => WRITE.to_vec(),
            "-" => vec![""],
            word => vec![word],
        });
        let mut list: Vec<Box<str>> = words.map(Into::into).collect();
        list.sort();
        list
    };
    match *words {
        ["events"] => rule(&["create,patch,update", "-,events.k8s.io", "events"]),
        [verbs, "url", paths] => Rule { verbs: list(verbs), paths: list(paths), ..Rule::default() },
        [verbs, groups, resources, ref names @ ..] => Rule {
            verbs: list(verbs),
            groups: list(groups),
            resources: list(resources),
            names: names.first().map(|names| list(names)).unwrap_or_default(),
            ..Rule::default()
        },
        _ => Rule::default(),
    }
}

/// Returns `existing` plus the labels, annotations, rules, selectors and subjects of `expected`
/// that it lacks, or `None` if it is complete or has auto-update off.
///
/// For a binding to a different role it returns `expected`. The caller must recreate that binding,
/// because `roleRef` is immutable.
#[must_use]
pub fn reconcile(expected: &Value, existing: &Value) -> Option<Value> {
    if existing["metadata"]["annotations"][AUTO_UPDATE] == "false" {
        return None;
    }
    if existing["roleRef"] != expected["roleRef"] {
        return Some(expected.clone());
    }
    let mut complete = existing.clone();
    for field in ["labels", "annotations"] {
        for (key, value) in expected["metadata"][field].as_object().into_iter().flatten() {
            if existing["metadata"][field].get(key).is_none() {
                complete["metadata"][field][key] = value.clone();
            }
        }
    }
    let selectors = "/aggregationRule/clusterRoleSelectors";
    if expected.pointer(selectors).is_some() {
        let lacking = missing_items(expected.pointer(selectors), existing.pointer(selectors));
        append(&mut complete["aggregationRule"]["clusterRoleSelectors"], lacking);
    } else if expected.get("rules").is_some() {
        let more = missing(&Rule::all_of(existing), &Rule::all_of(expected)).unwrap_or_default();
        append(&mut complete["rules"], more.iter().map(Rule::to_value).collect());
    }
    if expected.get("subjects").is_some() {
        append(
            &mut complete["subjects"],
            missing_items(expected.get("subjects"), existing.get("subjects")),
        );
    }
    (complete != *existing).then_some(complete)
}

fn missing_items(expected: Option<&Value>, existing: Option<&Value>) -> Vec<Value> {
    let existing = existing.and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
    let expected = expected.and_then(Value::as_array).into_iter().flatten();
    expected.filter(|item| !existing.contains(item)).cloned().collect()
}

fn append(list: &mut Value, more: Vec<Value>) {
    match list.as_array_mut() {
        _ if more.is_empty() => {}
        Some(list) => list.extend(more),
        None => *list = more.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named<'a>(resource: &str, name: &str) -> &'a Value {
        let of_it = |(known, value): &&(&str, Value)| {
            *known == resource && value["metadata"]["name"] == name
        };
        &objects().iter().find(of_it).unwrap_or_else(|| panic!("{name} is there")).1
    }

    #[test]
    fn the_bootstrap_policy_matches_kubernetes() {
        let count = |resource: &str, controllers: bool| {
            let of_controller = |value: &Value| {
                value["roleRef"]["name"]
                    .as_str()
                    .or(value["metadata"]["name"].as_str())
                    .is_some_and(|name| name.starts_with("system:controller:"))
            };
            objects()
                .iter()
                .filter(|(known, value)| *known == resource && of_controller(value) == controllers)
                .count()
        };
        // Four roles are Rutter's own.
        assert_eq!((count(CLUSTER_ROLES, false), count(CLUSTER_ROLE_BINDINGS, false)), (35, 12));
        assert_eq!((count(CLUSTER_ROLES, true), count(CLUSTER_ROLE_BINDINGS, true)), (37, 37));
        let namespaced =
            |resource: &str| objects().iter().filter(|(known, _)| *known == resource).count();
        assert_eq!((namespaced(ROLES), namespaced(ROLE_BINDINGS)), (7, 7));
    }

    #[test]
    fn every_object_is_valid_and_of_its_kind() {
        for (resource, value) in objects() {
            let kind = crate::kinds::builtin()
                .iter()
                .find(|kind| &*kind.resource == *resource)
                .expect("a kind");
            let mut defaulted = value.clone();
            assert_eq!(
                crate::schema::check_fields(kind, &mut defaulted),
                Ok(Vec::new()),
                "{value}"
            );
            crate::kinds::default(kind, &mut defaulted);
            assert_eq!(defaulted, *value, "it has its defaults");
            assert_eq!(crate::validation::create(kind, value), Ok(()), "{value}");
            if let Some(role) = value.get("roleRef")
                && value["metadata"]["name"] != "x"
            {
                let roles = if role["kind"] == "Role" { ROLES } else { CLUSTER_ROLES };
                named(roles, role["name"].as_str().expect("a name"));
            }
        }
    }

    #[test]
    fn aggregated_roles_are_created_with_their_rules() {
        let allows = |role: &str, verb: &str, group: &str, resource: &str| {
            Rule::all_of(named(CLUSTER_ROLES, role))
                .iter()
                .any(|rule| rule.allows(verb, group, resource, "", "x"))
        };
        for (role, verb, group, resource, may) in [
            ("view", "get", "", "pods", true),
            ("view", "get", "", "secrets", false),
            ("view", "create", "", "pods", false),
            ("edit", "get", "", "pods", true),
            ("edit", "delete", "apps", "deployments", true),
            ("edit", "create", GROUP, "roles", false),
            ("admin", "create", GROUP, "roles", true),
            ("admin", "get", "", "configmaps", true),
            ("admin", "update", "", "resourcequotas", false),
        ] {
            assert_eq!(allows(role, verb, group, resource), may, "{role} {verb} {resource}");
        }
    }

    #[test]
    fn the_observers_only_read_and_ask() {
        let [admin, observer, rules] = ["admin", "rutter:observer", "rutter:cluster-observer"]
            .map(|role| Rule::all_of(named(CLUSTER_ROLES, role)));
        assert_eq!(missing(&admin, &observer), Some(Vec::new()), "an admin may bind it");
        assert_eq!(missing(&rules, &observer), Some(Vec::new()));
        assert!(rules.iter().any(|rule| rule.allows("list", "apps", "deployments", "", "")));
        for rule in rules {
            let only_reads = rule.verbs.iter().all(|verb| READ.contains(&&**verb));
            let only_asks = rule.resources == ["explanations".into(), "forecasts".into()];
            assert!(only_reads || only_asks, "{rule:?}");
            for closed in ["*", "secrets", "/exec", "/attach", "/portforward", "/proxy"] {
                assert!(!rule.resources.iter().any(|name| name.ends_with(closed)), "{rule:?}");
            }
        }
    }

    #[test]
    fn reconciliation_adds_missing_rules_and_keeps_extra_ones() {
        let expected = named(CLUSTER_ROLES, "system:kube-dns");
        assert_eq!(reconcile(expected, expected), None);
        let mut existing = expected.clone();
        existing["metadata"]["labels"] = json!({"mine": "x"});
        existing["rules"] = json!([{"verbs": ["list"], "apiGroups": [""], "resources": ["*"]}]);
        let complete = reconcile(expected, &existing).expect("a rule is missing");
        assert_eq!(
            complete["metadata"]["labels"],
            json!({"mine": "x", "kubernetes.io/bootstrapping": "rbac-defaults"})
        );
        let want = json!([{"verbs": ["list"], "apiGroups": [""], "resources": ["*"]},
            {"verbs": ["watch"], "apiGroups": [""], "resources": ["endpoints"]},
            {"verbs": ["watch"], "apiGroups": [""], "resources": ["services"]}]);
        assert_eq!(complete["rules"], want);
        assert_eq!(reconcile(expected, &complete), None);
        existing["metadata"]["annotations"][AUTO_UPDATE] = "false".into();
        assert_eq!(reconcile(expected, &existing), None);
        let expected = named(CLUSTER_ROLE_BINDINGS, "system:discovery");
        let mut existing = expected.clone();
        existing["subjects"] = json!([{"apiGroup": GROUP, "kind": "User", "name": "eve"}]);
        let complete = reconcile(expected, &existing).expect("it lacks a subject");
        assert_eq!(complete["subjects"].as_array().map(Vec::len), Some(2));
        let mut other = expected.clone();
        other["roleRef"]["name"] = "view".into();
        assert_eq!(reconcile(expected, &other).as_ref(), Some(expected));
        let edit = named(CLUSTER_ROLES, "edit");
        let mut existing = edit.clone();
        existing["rules"] = json!([]);
        assert_eq!(
            reconcile(edit, &existing),
            None,
            "only the aggregation controller sets these rules"
        );
    }
}
