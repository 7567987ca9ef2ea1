//! Finds the client that set a finalizer, and the workload in which that client runs.
use crate::describe::short_user;
use crate::limits::{WHY_BRANCHES_MAX, WHY_VERSIONS_MAX};
use crate::why::diagnosis::Diagnosis;
use crate::why::inquiry::WORKLOADS;
use crate::why::{chain, relation, rules};
use api::typed::AnyObject;
use api::typed::core_v1::ServiceAccount;
use model::object::Object;
use model::object::key::Key;
use store::history::query::{Authors, ChangeQuery, Scope};

/// Adds what the history knows about the first finalizer that blocks a deletion.
pub(super) fn trace(diagnosis: &mut Diagnosis<'_>) {
    let inquiry = diagnosis.inquiry;
    let Some((object, finalizer)) = diagnosis.blocked.first().cloned() else { return };
    let has_it = |version: &Object| {
        version.mentions(&AnyObject::FIELD.metadata().finalizers(), &format!("\"{finalizer}\""))
    };
    let mut versions = inquiry.versions(&object.key, object.revision, WHY_VERSIONS_MAX);
    let added = versions.find(|change| !change.event.before.as_deref().is_some_and(has_it));
    let added = added.or_else(|| chain::creation(inquiry, &object));
    let Some(added) = added.filter(|change| has_it(&change.event.object)) else { return };

    let user = &added.command.actor;
    let revision = added.event.revision;
    let mut text = format!("got {finalizer} from {} (revision {revision})", short_user(user));
    let account = user.strip_prefix("system:serviceaccount:").and_then(|rest| rest.split_once(':'));
    let Some((namespace, name)) = account else { return diagnosis.state(&object.key, text) };

    let authors = Authors::User(user.clone());
    let query = ChangeQuery { authors, ..ChangeQuery::newest(Scope::default(), 1) };
    if let Some(last) = inquiry.changes(query).next() {
        text += &format!(", which last wrote {} ago", inquiry.since(last.event.time));
    }
    diagnosis.state(&object.key, text);

    let account = Key::new(ServiceAccount::RESOURCE, namespace, name);
    let workloads = WORKLOADS.iter().flat_map(|resource| inquiry.list(resource, Some(namespace)));
    let workloads = workloads.filter(|workload| {
        workload.facet.controller().is_none()
            && relation::account_of(diagnosis, workload) == account
    });
    let examined = workloads.take(WHY_BRANCHES_MAX).map(|one| rules::diagnose(inquiry, one));
    let unhealthy = { examined }.find(|workload| workload.problem.is_some());
    if let Some(unhealthy) = unhealthy {
        diagnosis.continue_with(unhealthy);
    }
    diagnosis.accounts.insert(account);
}
