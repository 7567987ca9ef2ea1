//! Every object that is written passes the API's validation, from any author. In Kubernetes that
//! holds because every author is a client of the API server.
//!
//! Each version is decoded, and a new object is validated, as a client's would be. An update must
//! add no error, so by induction every version is valid. Outside the hostile tenant's namespace,
//! no controller may even try to write an invalid object, because it would stop making progress.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::workloads::FORGED_NAMESPACE;
use api::status::Status;
use api::typed::AnyObject;
use api::typed::core_v1::Event;
use api::{kinds, schema, validation};
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for command in &evidence.commands {
        for change in &command.changes {
            let object = &change.object;
            let place = || format!("{} at revision {}", object.key, change.revision);
            if let Err(error) = check_change(change) {
                return Err(format!("{} wrote {}: {error}", command.actor, place()))
                    .at_revision(change.revision);
            }
            if let Some(message) = reported_refusal(object) {
                return Err(format!("a write was refused, says {}: {message}", place()))
                    .at_revision(change.revision);
            }
        }
    }
    Ok(())
}

fn check_change(change: &WatchEvent) -> Result<(), Status> {
    let object = &change.object;
    // The log has only the encrypted form of a Secret, which no client sees.
    let is_sealed = apiserver::encryption::sealed_with(&object.bytes).is_some();
    if is_sealed || change.event_type == EventType::Deleted {
        return Ok(());
    }

    let mut value = object.value();
    let api_version = AnyObject::new(&value).api_version().to_owned();
    let mut versions =
        kinds::builtin().iter().filter(|kind| *kind.resource == *object.key.resource);
    // Only the API server writes the content of custom objects.
    let Some(kind) = versions.find(|kind| kind.api_version() == api_version) else { return Ok(()) };
    if let Some(unknown) = schema::check_fields(kind, &mut value)?.first() {
        return Err(Status::bad_request(unknown));
    }

    let Some(old) = &change.before else {
        kinds::default(kind, &mut value);
        // A simulation may continue the log of a cluster on one machine. Its members and pods have
        // loopback addresses, which only the control plane may write into endpoints.
        if kind.resource.starts_with("endpoint") {
            return validation::stored::check_built(&kind.resource, None, &value);
        }
        return validation::create(kind, &value);
    };
    validation::stored::check_update(old, &object.value(), &object.body())
}

/// The message of an Event that says that a controller's object was invalid.
fn reported_refusal(object: &Object) -> Option<String> {
    let is_watched = &*object.key.resource == Event::RESOURCE
        && &*object.key.namespace != FORGED_NAMESPACE
        && object.facet.field("type") == Some("Warning");
    let message = is_watched.then(|| Event::FIELD.message().decode(object))?;
    // The API quotes the name. Other Events, such as those about a broken certificate, do not.
    message.as_str().filter(|message| message.contains("\" is invalid: ")).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::{Value, json};

    fn pod(volume: Value) -> Value {
        json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "namespace": "a"},
            "spec": {"containers": [{"name": "c", "image": "i"}], "volumes": [volume]},
        })
    }

    #[test]
    fn violations_are_found() {
        let found = |log: LogBuilder| {
            let evidence = log.build();
            let last = evidence.members.reference.at(u64::MAX).revision().0;
            check(&evidence).err().map(|found| found.text_at_revision(last)).unwrap_or_default()
        };
        let valid = pod(json!({"name": "v", "emptyDir": {}}));
        let invalid = pod(json!({"name": "v", "emptyDir": {}, "hostPath": {"path": "/"}}));
        let created = LogBuilder::default().put("a", "pods", valid);
        assert_eq!(found(created.clone()), "");

        let expected = "more than 1 volume type";
        assert!(found(LogBuilder::default().put("a", "pods", invalid.clone())).contains(expected));
        assert!(found(created.clone().put("a", "pods", invalid)).contains(expected));

        let mut event = json!({
            "apiVersion": "v1", "kind": "Event", "metadata": {"name": "e", "namespace": "a"},
            "involvedObject": {"namespace": "a"}, "type": "Warning",
            "message": "Job.batch \"j\" is invalid: status.ready",
        });
        let reported = created.clone().put("a", "events", event.clone());
        assert!(found(reported).contains("a write was refused"));

        event["message"] = "Secret a/b is invalid: tls.key is not an unencrypted PEM key".into();
        assert_eq!(found(created.put("a", "events", event)), "");
    }
}
