//! The review of a bind that a webhook or a policy on `pods/binding` must see.
//!
//! All pending pods share the scheduler's decisions, so it must never wait for a webhook. It writes
//! a review instead of the bind, and keeps the pod's place on the node while the review exists. A
//! controller asks admission, and marks the review as admitted or deletes it. The scheduler then
//! binds the pod of an admitted review, and deletes the review in the same command.
use super::configuration::Configuration;
use super::matching::{Action, Labels, Target};
use super::request::Operation;
use crate::kinds::core::pod::binding;
use crate::typed::core_v1::{Node, Pod};
use crate::writes::{self, WriteError};
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use model::object::reader::ObjectReader;
use model::revision::Millis;
use serde_json::{Value, json};

/// The storage resource, which the API does not serve. A review is in the namespace of its pod, and
/// is named after the pod's uid.
pub const RESOURCE: &str = "bindreviews.rutter.dev";
/// The field of a review with the Binding, which admission may change.
pub const BINDING: &str = "binding";
/// The field of a review that is true once admission has allowed the Binding.
pub const ADMITTED: &str = "admitted";
/// The reason of the condition `PodScheduled` after a refusal, as with kube-scheduler.
pub const REFUSED: &str = "SchedulerError";

/// What a stored review says.
#[derive(Clone, Debug)]
pub struct BindReview {
    pub pod: Key,
    pub node: String,
    pub is_admitted: bool,
}

impl BindReview {
    /// Returns `None` if the object is malformed.
    #[must_use]
    pub fn read(review: &Object) -> Option<Self> {
        let pod = review.value_at(&[BINDING, "metadata", "name"]);
        Some(Self {
            pod: Key::new(Pod::RESOURCE, &review.key.namespace, pod.as_str()?),
            node: review.value_at(&[BINDING, "target", "name"]).as_str()?.to_owned(),
            is_admitted: review.value_at(&[ADMITTED]) == true,
        })
    }
}

/// Whether `review` is about this pod, and not about an earlier one of the same name.
#[must_use]
pub fn is_about(review: &Object, pod: &Object) -> bool {
    *review.key.name == pod.uid.to_string()
}

/// Whether a rule of a webhook or a policy covers binds, in any namespace.
#[must_use]
pub fn has_rule(configuration: &Configuration) -> bool {
    configuration.could_apply_to_action(action())
}

/// Whether a webhook or a policy may apply to the binds of this namespace.
#[must_use]
pub fn is_needed(
    configuration: &Configuration,
    cluster: &dyn ObjectReader,
    namespace: &str,
) -> bool {
    // Selectors see the Binding, which has none of the pod's labels.
    let binding = json!({"metadata": {}});
    let labels = Labels::Object(&binding);
    let target = Target { action: action(), namespace, name: "", labels, old_labels: Labels::None };
    configuration.could_apply(&target, cluster)
}

/// Returns the write that begins the review of binding `pod` to `node`, in place of an `old` one.
#[must_use]
pub fn request(pod: &Object, node: &str, old: Option<&Object>) -> Write {
    let namespace = &*pod.key.namespace;
    let uid = pod.uid.to_string();
    let review = json!({
        "apiVersion": "rutter.dev/v1", "kind": "BindReview",
        "metadata": {"namespace": namespace, "name": uid},
        BINDING: {
            "apiVersion": "v1", "kind": "Binding",
            "metadata": {"namespace": namespace, "name": &*pod.key.name, "uid": uid},
            "target": {"kind": Node::KIND, "name": node},
        },
    });
    writes::put(RESOURCE, old, &review).expect("a few names are a valid object")
}

/// Returns the write that binds `pod` with an admitted Binding, as a client's request would.
///
/// # Errors
/// If the Binding's labels or annotations make the pod invalid or too large.
pub fn bind(
    pod: &Object,
    node: &Object,
    admitted: &Value,
    now: Millis,
) -> Result<Write, WriteError> {
    let mut value = pod.value();
    binding::assign(&mut value, admitted, &node.key.name, now);
    super::pod_topology_labels::copy_from_node(&mut value, node);
    Pod::FIELD.status().nominated_node_name().remove(&mut value);
    writes::update(pod, &value)
}

/// A bind, as rules see it.
fn action() -> Action<'static> {
    let mut kinds = crate::kinds::builtin().iter();
    let kind = kinds.find(|kind| &*kind.resource == Pod::RESOURCE).expect("Pod is built in");
    Action { operation: Operation::Create, kind, subresource: "binding" }
}
