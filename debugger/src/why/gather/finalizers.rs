//! Finds the client that set a finalizer, and the workload in which that client runs.
use crate::describe::short_user;
use crate::limits::{WHY_BRANCHES_MAX, WHY_VERSIONS_MAX};
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::finding::ObjectState;
use crate::why::gather::log_reader::{LogReader, WORKLOADS, pod_template};
use crate::why::gather::problem::Problem;
use crate::why::gather::{chain, edit, rights, rules};
use api::typed::AnyObject;
use api::typed::core_v1::{PodTemplateSpec, ServiceAccount};
use model::object::Object;
use model::object::key::Key;
use store::history::query::{Authors, ChangeQuery, Scope};

/// Adds what the history knows about the first finalizer that blocks a deletion.
pub(crate) fn trace(diagnosis: &mut Diagnosis<'_>) {
    let log = diagnosis.log;
    let Some((object, finalizer)) = diagnosis.blocked.first().cloned() else { return };
    let has_it = |version: &Object| {
        version.mentions(&AnyObject::FIELD.metadata().finalizers(), &format!("\"{finalizer}\""))
    };
    let mut versions = log.versions(&object.key, object.revision, WHY_VERSIONS_MAX);
    let added = versions.find(|change| !change.event.before.as_deref().is_some_and(has_it));
    let added = added.or_else(|| chain::creation(log, &object));
    let Some(added) = added.filter(|change| has_it(&change.event.object)) else { return };

    let user = &added.command.actor;
    let revision = added.event.revision;
    let account = rights::account(user);
    let authors = Authors::User(user.clone());
    let query = ChangeQuery { authors, ..ChangeQuery::newest(Scope::default(), 1) };
    let last = account.as_ref().and_then(|_| log.changes(query).next());
    let last_write = last.map(|last| log.age(last.event.time));
    let user = short_user(user);
    diagnosis.state(
        &object.key,
        ObjectState::GotFinalizer { name: finalizer.clone(), user, revision, last_write },
    );
    let Some(account) = account else { return };

    let namespace = &*account.namespace;
    let workloads = WORKLOADS.iter().flat_map(|resource| log.list(resource, Some(namespace)));
    let workloads = workloads.filter(|workload| {
        workload.facet.controller().is_none() && account_of(log, workload) == account
    });
    let examined: Vec<_> =
        workloads.take(WHY_BRANCHES_MAX).map(|one| rules::diagnose(log, one)).collect();
    if examined.is_empty() {
        let scopes = WORKLOADS.map(|resource| Scope::resource(resource, Some(namespace)));
        let edits = edit::in_effect(log, scopes, revision);
        if let Some(deletion) = edits.iter().find(|it| account_of(log, it.object()) == account) {
            diagnosis.require(deletion.key().clone(), Problem::Deletion);
        }
    } else if let Some(unhealthy) = examined.into_iter().find(|one| one.problem.is_some()) {
        diagnosis.continue_with(unhealthy);
    }
    diagnosis.accounts.insert(account);
}

/// The service account as which the pods of a workload run.
fn account_of(log: LogReader<'_>, workload: &Object) -> Key {
    let value = log.decode(workload);
    let template = pod_template(log.past.kinds, &workload.key, &value);
    let name = PodTemplateSpec::new(template).spec().service_account_name();
    let name = if name.is_empty() { "default" } else { name };
    Key::new(ServiceAccount::RESOURCE, &workload.key.namespace, name)
}
