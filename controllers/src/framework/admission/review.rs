//! Turns the API server's reviews into the answers of a decision.
use super::questions::OpenQuestion;
use crate::framework::objects::{shortened, without_generated_name};
use crate::framework::{fields, quota, selectors};
use api::admission::question::{Question, Review};
use api::typed::AnyObject;
use api::typed::apps_v1::ReplicaSet;
use model::answers::{Action, Admitted, Answers};
use model::object::facet::Facet;
use model::object::{Body, Identity};
use serde_json::Value;
use store::view::View;

/// Adds the reviews of one round of questions, which were asked on `view`, in their order.
///
/// A review does not count as admitted if it changes what the controller depends on, or if its
/// object exceeds a quota together with those before it. Only the first refused create of each
/// resource is kept, because controllers stop there.
pub fn record(
    answers: &mut Answers,
    view: &View,
    reviews: Vec<(OpenQuestion, Result<Review, String>)>,
) {
    // Generated names derive from this revision, so later decisions ask about the same objects.
    answers.began.get_or_insert(view.revision());
    let mut created = quota::Created::default();
    // The resources of which a create was refused in this round.
    let mut stopped = Vec::new();

    for (OpenQuestion { question, digest }, review) in reviews {
        let key = &question.key;
        let action = question.action;
        if action == Action::Create && stopped.contains(&key.resource) {
            continue;
        }

        // The quota is checked last, on the final object, because a webhook can change what the
        // object uses, for example by adding a container.
        let admitted = review.and_then(|Review { mut object, changed_by }| {
            if let Some(object) = &mut object {
                // A Deployment knows its ReplicaSets by their templates, so a change to the
                // template of an existing one is undone.
                keep_template(&question, object);
            }
            let body = object.as_ref().map(|object| encode(view, &question, object, &changed_by));
            let body = body.transpose()?;
            if action == Action::Create {
                let object = object.unwrap_or_else(|| question.new_value());
                let forbidden =
                    |error| format!("{} {:?} is forbidden: {error}", key.resource, key.name);
                created.add(view, key, &object).map_err(forbidden)?;
            }
            Ok(Admitted { digest, object: body, changed_by })
        });

        match admitted {
            Ok(admitted) => {
                answers.admitted.insert(key.clone(), admitted);
            }
            Err(message) => {
                if action == Action::Create {
                    stopped.push(key.resource.clone());
                }
                // `stable` shortens the message, and makes it the same in each retry.
                answers.refused.insert((key.clone(), action), stable(&question, message));
            }
        }
    }
}

/// Undoes the changes of admission to the template of an existing ReplicaSet that has a controller,
/// because its Deployment knows it by that template. Its pods pass admission themselves.
fn keep_template(question: &Question, admitted: &mut Value) {
    let is_owned = question.old.as_ref().is_some_and(|old| old.facet.controller().is_some());
    if is_owned && &*question.key.resource == ReplicaSet::RESOURCE {
        fields::copy(ReplicaSet::FIELD.spec().template(), &question.new_value(), admitted);
    }
}

/// Returns a short message that is the same in each retry.
fn stable(question: &Question, message: String) -> String {
    if question.action != Action::Create {
        return shortened(message);
    }
    shortened(without_generated_name(AnyObject::new(&question.new_value()), &message))
}

/// Encodes an admitted object. The error is the message of a refusal: the object cannot be stored,
/// or has lost a part that its controller depends on.
fn encode(
    view: &View,
    question: &Question,
    admitted: &Value,
    changed_by: &[String],
) -> Result<Body, String> {
    let changed = |what: &str| format!("admission by {} has changed {what}", changed_by.join(", "));
    let mut body = api::kinds::body(&question.key.resource, admitted)
        .map_err(|error| changed(&format!("the object, which cannot be stored: {error}")))?;
    if question.action == Action::Create {
        body.identity = Identity::read(admitted).or_else(|| question.new.as_ref()?.identity);
    }

    if changed_by.is_empty() {
        return Ok(body);
    }
    let Some(decided) = &question.new else { return Ok(body) };
    match lost_part(view, question, (&decided.facet, &body.facet), admitted) {
        Some(part) => Err(changed(&format!("{part}, which the controller depends on"))),
        None => Ok(body),
    }
}

/// Names a part that the admitted object has lost, and without which its controller would not
/// recognize it. The controller would then create or change objects without end.
///
/// Suppose that a webhook removes the label `app` from each new pod of a ReplicaSet that selects
/// it. The ReplicaSet would release each such pod and create another, so the pod is refused
/// instead. `decided` is the object as the controller built it.
fn lost_part(
    view: &View,
    question: &Question,
    (decided_facet, facet): (&Facet, &Facet),
    admitted: &Value,
) -> Option<String> {
    if facet.controller() != decided_facet.controller() {
        return Some("the owner reference".into());
    }

    // A controller needs its finalizer to see an object before it is removed, as a Job does to
    // count a pod.
    let decided = question.new_value();
    let finalizers = |object| AnyObject::new(object).metadata().finalizers();
    if let Some(lost) =
        finalizers(&decided).iter().find(|name| !finalizers(admitted).contains(name))
    {
        return Some(format!("the finalizer {lost}"));
    }

    // The other checks concern only objects that have a controller. A Deployment finds its
    // ReplicaSet by comparing templates.
    let owner = decided_facet.controller()?;
    let template = ReplicaSet::FIELD.spec().template();
    if &*question.key.resource == ReplicaSet::RESOURCE
        && template.json(&decided) != template.json(admitted)
    {
        return Some("spec.template".into());
    }

    // The owner's selector must still match. The facet lacks the owner's API group, so the lookup
    // uses the reference in the JSON.
    let reference = AnyObject::new(&decided).metadata().owner_references();
    let reference = reference.iter().find(|reference| reference.controller() == Some(true))?;
    let key = crate::framework::owner_lookup::key(view, &question.key.namespace, reference)?;
    let owner = view.get_key(&key).filter(|found| found.uid.0 == owner.uid)?;
    let selector = selectors::of_workload(owner).or_else(|| selectors::of_label_map(owner));
    if selector.is_some_and(|selector| selector.matches(decided_facet) && !selector.matches(facet))
    {
        return Some(format!("the labels that {} selects", owner.key));
    }

    // A label from the owner's template or from the owner itself belongs to the user, and may
    // change. Any other label was added for the controller, such as `controller-revision-hash`.
    let from_template = template.metadata().labels().decode(owner);
    let is_lost = |(name, value): &&(Box<str>, Box<str>)| {
        facet.label(name) != Some(value)
            && from_template.get(&**name).is_none()
            && owner.facet.label(name).is_none()
    };
    decided_facet.labels.iter().find(is_lost).map(|(name, _)| format!("the label {name}"))
}
