//! Finds the changes that have taken rights from a service account.
use crate::why::gather::candidate::{Candidate, Route, RouteNote};
use crate::why::gather::edit;
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::Effect;
use crate::why::gather::log_reader::LogReader;
use api::rbac::rule::{Rule, missing};
use api::rbac::{CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, ROLE_BINDINGS, ROLES};
use api::typed::core_v1::ServiceAccount;
use api::typed::rbac_v1::{ClusterRole, RoleBinding};
use model::object::key::Key;
use model::revision::Revision;
use store::history::query::Scope;

/// Returns a candidate for each such change after `after`.
pub(crate) fn lost(log: LogReader<'_>, account: &Key, after: Revision) -> Vec<Candidate> {
    let local = [ROLES, ROLE_BINDINGS].map(|it| Scope::resource(it, Some(&account.namespace)));
    let all = [ROLES, ROLE_BINDINGS, CLUSTER_ROLES, CLUSTER_ROLE_BINDINGS]
        .map(|it| Scope::resource(it, None));
    let scopes = local.into_iter().chain(all).chain([Scope::object(account)]);
    let edits = edit::in_effect(log, scopes, after).into_iter();
    edits.filter_map(|edit| as_candidate(log, account, edit)).collect()
}

/// The service account that has this user name.
pub(crate) fn account(user: &str) -> Option<Key> {
    let (namespace, name) = user.strip_prefix("system:serviceaccount:")?.split_once(':')?;
    Some(Key::new(ServiceAccount::RESOURCE, namespace, name))
}

/// Returns `None` if the edit takes nothing from the account.
fn as_candidate(log: LogReader<'_>, account: &Key, edit: Edit) -> Option<Candidate> {
    let (resources, note) = match edit.effect {
        Effect::Creation => return None,
        Effect::Deletion if edit.key() == account => {
            (vec!["*".into()], RouteNote::InvalidatesTokens(account.clone()))
        }
        _ => {
            let taken = taken_by(log, account, &edit)?;
            let resources = taken.iter().flat_map(|rule| &rule.resources).map(ToString::to_string);
            (resources.collect(), RouteNote::TakesRights { account: account.clone(), rules: taken })
        }
    };
    Some(Candidate::new(edit, Route::Right(resources)).because(note))
}

fn taken_by(log: LogReader<'_>, account: &Key, edit: &Edit) -> Option<Vec<Rule>> {
    let key = edit.key();
    let namespace = if key.namespace.is_empty() { &account.namespace } else { &key.namespace };
    let rules_with = |version| {
        let view = store::state::substitute(log.past.present, key, version);
        rules(log.on(&view, log.past.now), account, namespace)
    };
    let mut kept = rules(log, account, namespace);
    kept.extend(rules_with((edit.effect == Effect::Update).then(|| edit.object().clone())));
    missing(&kept, &rules_with(edit.old.clone())).filter(|taken| !taken.is_empty())
}

fn rules(log: LogReader<'_>, account: &Key, namespace: &str) -> Vec<Rule> {
    let Key { namespace: home, name, .. } = account;
    let names = [
        format!("system:serviceaccount:{home}:{name}"),
        format!("system:serviceaccounts:{home}"),
        "system:serviceaccounts".into(),
        api::user::AUTHENTICATED.into(),
    ];
    let mut rules = Vec::new();
    for object in
        log.list(ROLE_BINDINGS, Some(namespace)).chain(log.list(CLUSTER_ROLE_BINDINGS, None))
    {
        // A ClusterRoleBinding has these fields too.
        let value = log.decode(object);
        let binding = RoleBinding::new(&value);
        let is_bound = binding.subjects().iter().any(|subject| match subject.namespace() {
            _ if subject.kind() != ServiceAccount::KIND => {
                names.iter().any(|it| it == subject.name())
            }
            "" => object.key.namespace == *home && subject.name() == &**name,
            own => own == &**home && subject.name() == &**name,
        });
        let role = match binding.role_ref().kind() {
            _ if !is_bound => continue,
            ClusterRole::KIND => Key::new(CLUSTER_ROLES, "", binding.role_ref().name()),
            _ => Key::new(ROLES, namespace, binding.role_ref().name()),
        };
        rules.extend(log.get(&role).iter().flat_map(|role| Rule::all_of(&log.decode(role))));
    }
    rules
}
