//! Finds the client that set a finalizer, and the workload in which that client runs.
use crate::describe::short_user;
use crate::limits::{WHY_BRANCHES_MAX, WHY_VERSIONS_MAX};
use crate::why::diagnosis::Diagnosis;
use crate::why::inquiry::{Inquiry, WORKLOADS, pod_template};
use crate::why::problem::Problem;
use crate::why::{chain, edit, rights, rules};
use api::typed::AnyObject;
use api::typed::core_v1::{PodTemplateSpec, ServiceAccount};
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
    let Some(account) = rights::account(user) else { return diagnosis.state(&object.key, text) };

    let authors = Authors::User(user.clone());
    let query = ChangeQuery { authors, ..ChangeQuery::newest(Scope::default(), 1) };
    if let Some(last) = inquiry.changes(query).next() {
        text += &format!(", which last wrote {} ago", inquiry.since(last.event.time));
    }
    diagnosis.state(&object.key, text);

    let namespace = &*account.namespace;
    let workloads = WORKLOADS.iter().flat_map(|resource| inquiry.list(resource, Some(namespace)));
    let workloads = workloads.filter(|workload| {
        workload.facet.controller().is_none() && account_of(inquiry, workload) == account
    });
    let examined: Vec<_> =
        workloads.take(WHY_BRANCHES_MAX).map(|one| rules::diagnose(inquiry, one)).collect();
    if examined.is_empty() {
        let scopes = WORKLOADS.map(|resource| Scope::resource(resource, Some(namespace)));
        let edits = edit::in_effect(inquiry, scopes, revision);
        if let Some(deletion) = edits.iter().find(|it| account_of(inquiry, it.object()) == account)
        {
            diagnosis.require(deletion.key().clone(), Problem::Deletion);
        }
    } else if let Some(unhealthy) = examined.into_iter().find(|one| one.problem.is_some()) {
        diagnosis.continue_with(unhealthy);
    }
    diagnosis.accounts.insert(account);
}

/// The service account as which the pods of a workload run.
fn account_of(inquiry: Inquiry<'_>, workload: &Object) -> Key {
    let value = inquiry.decode(workload);
    let template = pod_template(inquiry.past.kinds, &workload.key, &value);
    let name = PodTemplateSpec::new(template).spec().service_account_name();
    let name = if name.is_empty() { "default" } else { name };
    Key::new(ServiceAccount::RESOURCE, &workload.key.namespace, name)
}
