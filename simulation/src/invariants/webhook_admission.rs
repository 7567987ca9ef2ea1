//! A pod has the webhook's sidecar at most once, and once if its controller saw the webhook's
//! configuration. No refused pod exists, and the quota is charged for what the webhook added.
//! The scheduler binds a pod only to a node about which the webhooks were asked.
use crate::adapters::webhook::{REFUSED_LABEL, SIDECAR, UNBOUND_POD};
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::workloads::webhooks::{SIDECARS, UNANSWERED};
use api::admission::bind_review;
use api::kinds::core::pod::binding::is_bind;
use api::typed::admissionregistration_v1::MutatingWebhookConfiguration;
use api::typed::core_v1::{Pod, ResourceQuota};
use model::object::Object;
use model::watch_event::EventType;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for command in &evidence.commands {
        let added = command.changes.iter().filter(|event| event.event_type == EventType::Added);
        let pods: Vec<&Object> = added
            .map(|event| &*event.object)
            .filter(|object| &*object.key.resource == Pod::RESOURCE)
            .filter(|pod| [SIDECARS, UNANSWERED].contains(&&*pod.key.namespace))
            .collect();
        pods.iter().try_for_each(|pod| check_pod(command, pod).at_revision(pod.revision))?;
        check_charge(command, &pods)?;
        for event in &command.changes {
            if event.before.as_ref().is_some_and(|before| is_bind(before, &event.object)) {
                check_bind(evidence, command, &event.object).at_revision(event.revision)?;
            }
        }
    }
    Ok(())
}

/// Checks a pod that `command` has bound.
fn check_bind(evidence: &Evidence, command: &AppliedCommand, pod: &Object) -> Result<(), String> {
    let key = &pod.key;
    if &*key.resource != Pod::RESOURCE || &*key.namespace != SIDECARS {
        return Ok(());
    }
    if &*key.name == UNBOUND_POD {
        return Err(format!("{key} is bound at revision {}, against a webhook", pod.revision));
    }

    // The mutating webhook comes and goes, so the view of the pod's review counts, if it had one.
    let review = command.read.get(bind_review::RESOURCE, SIDECARS, &pod.uid.to_string());
    let admission = review.and_then(|review| {
        let mut commands = evidence.commands.iter();
        commands.find(|other| other.changes.iter().any(|event| event.revision == review.revision))
    });
    let read = &admission.unwrap_or(command).read;
    let is_configured = read.get(MutatingWebhookConfiguration::RESOURCE, "", SIDECAR).is_some();
    let seen = pod.value_at(&["metadata", "annotations", SIDECAR]);
    if is_configured && seen.as_str() != pod.facet.field("spec.nodeName") {
        return Err(format!(
            "{key} is bound at revision {}, but the webhook saw {seen}",
            pod.revision
        ));
    }
    Ok(())
}

fn check_pod(command: &AppliedCommand, pod: &Object) -> Result<(), String> {
    let key = &pod.key;
    let revision = pod.revision;
    let value = pod.value();
    if &*key.namespace == UNANSWERED || pod.facet.label(REFUSED_LABEL).is_some() {
        return Err(format!("{key} is created at revision {revision}, but no webhook allows it"));
    }

    let containers = Pod::new(&value).spec().containers().iter();
    let sidecars = containers.filter(|container| container.name().starts_with(SIDECAR)).count();
    // A request reads a newer view after its webhooks have answered.
    let needs_one = pod.facet.controller().is_some()
        && command.read.get(MutatingWebhookConfiguration::RESOURCE, "", SIDECAR).is_some();
    if sidecars > 1 || (needs_one && sidecars == 0) {
        return Err(format!("{key} is created at revision {revision} with {sidecars} sidecars"));
    }
    Ok(())
}

fn check_charge(command: &AppliedCommand, pods: &[&Object]) -> Result<(), Counterexample> {
    let used = |quota: &Object| {
        let amount = quota.value()["status"]["used"]["requests.cpu"].as_str()?.to_owned();
        Some(api::quantity::thousandths(&amount))
    };
    let mut changes = command.changes.iter().filter(|_| !pods.is_empty());
    let Some(quota) = changes.find(|event| &*event.object.key.resource == ResourceQuota::RESOURCE)
    else {
        return Ok(());
    };
    let charged = used(&quota.object).zip(quota.before.as_deref().and_then(used));
    let requested: i64 = pods.iter().map(|pod| pod.facet.amount("cpu")).sum();
    match charged.map(|(after, before)| after - before) {
        Some(charged) if charged != requested => Err(format!(
            "at revision {}, pods that request {requested}m are charged with {charged}m",
            quota.revision
        ))
        .at_revision(quota.revision),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, owner, pod};
    use serde_json::{Value, json};

    fn replica(containers: &[&str]) -> Value {
        let mut pod = pod("p", "", 10);
        pod["metadata"]["namespace"] = SIDECARS.into();
        pod["metadata"]["ownerReferences"] =
            owner("ReplicaSet", "web", &model::object::Uid(1).to_string());
        for name in containers {
            Pod::FIELD.spec().containers().push(&mut pod, json!({"name": name}));
        }
        pod
    }

    fn quota(used: &str) -> Value {
        json!({
            "apiVersion": "v1", "kind": "ResourceQuota",
            "metadata": {"namespace": SIDECARS, "name": "q"},
            "status": {"used": {"requests.cpu": used}},
        })
    }

    #[test]
    fn violations_are_found() {
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
            "metadata": {"name": SIDECAR},
        });
        let log = LogBuilder::default().put("a", ResourceQuota::RESOURCE, quota("5m")).put(
            "a",
            MutatingWebhookConfiguration::RESOURCE,
            configuration,
        );
        let result = |behind, pod, used| {
            let objects = vec![(Pod::RESOURCE, pod), (ResourceQuota::RESOURCE, quota(used))];
            check(&log.clone().put_all("a", behind, objects).build())
                .err()
                .map(|found| found.text)
                .unwrap_or_default()
        };

        assert_eq!(result(0, replica(&["sidecar-1"]), "15m"), "");
        assert_eq!(result(1, replica(&[]), "15m"), "", "the author saw no configuration");
        assert!(result(0, replica(&[]), "15m").contains("with 0 sidecars"));
        assert!(result(0, replica(&["sidecar-1", "sidecar-2"]), "15m").contains("with 2 sidecars"));
        assert!(result(0, replica(&["sidecar-1"]), "10m").contains("10m are charged with 5m"));
        let mut refused = replica(&["sidecar-1"]);
        refused["metadata"]["labels"] = json!({REFUSED_LABEL: "yes"});
        assert!(result(0, refused, "15m").contains("no webhook allows it"));

        let bind = |name: &str, seen: &str| {
            let mut pod = replica(&["sidecar-1"]);
            pod["metadata"]["name"] = name.into();
            Pod::FIELD.spec().node_name().remove(&mut pod);
            let pending = log.clone().put("a", Pod::RESOURCE, pod.clone());
            pod["spec"]["nodeName"] = "n1".into();
            pod["metadata"]["annotations"] = json!({SIDECAR: seen});
            check(&pending.put("a", Pod::RESOURCE, pod).build())
                .err()
                .map(|found| found.text_at_revision(4))
                .unwrap_or_default()
        };
        assert_eq!(bind("p", "n1"), "");
        assert!(bind("p", "n2").contains("the webhook saw"));
        assert!(bind(UNBOUND_POD, "n1").contains("against a webhook"));
    }
}
