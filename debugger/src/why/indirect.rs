//! The changes that reach a container although its pod does not refer to them.
use crate::limits::WHY_BRANCHES_MAX;
use crate::why::case::{Lead, Standing};
use crate::why::edit::{self, Edit};
use crate::why::effect::Effect;
use crate::why::inquiry::{Inquiry, WORKLOADS, pod_template};
use crate::why::rules::Check;
use crate::why::text::mentions;
use crate::why::{inputs, rights};
use api::kinds::core::pod::references::volume_claims;
use api::typed::core_v1::{Endpoints, Pod, Service};
use api::typed::discovery_v1::EndpointSlice;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use serde_json::Value;
use std::collections::BTreeSet;
use store::history::query::Scope;

/// The new Services whose variables, such as `DB_PORT=tcp://…`, the command or an error names.
pub(super) fn service_links(
    inquiry: Inquiry<'_>,
    pod: &Object,
    after: Revision,
    errors: &str,
) -> Vec<Lead> {
    let value = inquiry.decode(pod);
    if value["spec"]["enableServiceLinks"] == false {
        return Vec::new();
    }
    let command = inputs::commands(&value);
    let lead = |edit: Edit| {
        let variable = format!("{}_PORT", edit.key().name.to_uppercase().replace('-', "_"));
        let address = inquiry.decode_at(edit.object(), &Service::FIELD.spec().cluster_ip());
        let is_named = errors.contains(&format!("tcp://{}:", address.as_str()?))
            || mentions(errors, &variable)
            || (errors.is_empty() && mentions(&command, &variable));
        let reason = format!("It gives each new container the variable {variable}.");
        (is_named && edit.effect == Effect::Creation)
            .then(|| Lead::new(edit, Standing::Unsupported, reason))
    };
    let scope = Scope::resource(Service::RESOURCE, Some(&pod.key.namespace));
    edit::in_effect(inquiry, [scope], after).into_iter().filter_map(lead).collect()
}

/// The other workloads that are new or have new pods, and that share a claim with the pod.
pub(super) fn volume_users(
    inquiry: Inquiry<'_>,
    pod: &std::sync::Arc<Object>,
    after: Revision,
) -> Vec<Lead> {
    let claims = |pod: &Value| -> BTreeSet<String> {
        volume_claims(pod).map(|claim| String::from(&*claim.name)).collect()
    };
    let own = claims(&inquiry.decode(pod));
    if own.is_empty() {
        return Vec::new();
    }
    let workload = inquiry.workload_of(pod);
    let resources = WORKLOADS.iter().chain([&Pod::RESOURCE]);
    let scopes = resources.map(|resource| Scope::resource(resource, Some(&pod.key.namespace)));
    let edits = scopes.flat_map(|scope| edit::between(inquiry, scope, after, inquiry.revision));
    let starts_pods = |edit: &Edit| {
        edit.effect != Effect::Deletion
            && *edit.key() != workload.key
            && !edit.changes_only(|path| !path.contains("template.spec"))
    };
    let lead = |edit: Edit| {
        let value = inquiry.decode(edit.object());
        let template = pod_template(inquiry.past.kinds, edit.key(), &value);
        let others = claims(if template.is_null() { &value } else { template });
        let claim = own.intersection(&others).next()?;
        let reason = format!("Its pods have used the claim {claim} shortly before the failure.");
        let rewriter = Some(format!(
            "An undo does not bring data back. Examine the files of the claim {claim}"
        ));
        Some(Lead { rewriter, ..Lead::new(edit, Standing::Unsupported, reason) })
    };
    edits.filter(starts_pods).filter_map(lead).collect()
}

/// The changes after which a program may no longer write the endpoints of a Service without a
/// selector.
pub(super) fn refused_writers(inquiry: Inquiry<'_>, service: &Key) -> Vec<Lead> {
    let related = Check::Object(service.clone()).diagnose(inquiry).map(|found| found.related);
    let keys = related.unwrap_or_default().into_keys();
    let keys =
        keys.filter(|key| matches!(&*key.resource, Endpoints::RESOURCE | EndpointSlice::RESOURCE));
    let of_writer = |key: Key| {
        let last = inquiry.versions(&key, inquiry.revision, 1).next()?;
        let mut leads =
            rights::lost(inquiry, &rights::account(&last.command.actor)?, last.event.revision);
        leads.retain(|lead| {
            lead.edit.effect == Effect::Deletion || lead.reason.contains("endpoint")
        });
        for lead in &mut leads {
            lead.reason += &format!(" It keeps {} up to date.", inquiry.name(&key));
        }
        Some(leads)
    };
    keys.take(WHY_BRANCHES_MAX).filter_map(of_writer).flatten().collect()
}
