//! Tests a suspect: takes it back on a copy of the cluster, lets the controllers and the scheduler
//! react, and examines the object again.
use crate::limits::{WHY_TRIAL_OBJECT_BYTES, WHY_TRIAL_STEPS_MAX};
use crate::past::Past;
use crate::why::inquiry::Inquiry;
use crate::why::rules;
use api::typed::core_v1::{Node, Pod};
use model::command::Write;
use model::object::key::Key;
use reconciler::cluster_model::Model;

/// Whether `subject` is healthy after `reversals`.
pub(super) fn repairs(inquiry: Inquiry<'_>, reversals: Vec<Write>, subject: &Key) -> bool {
    let Past { present, now, .. } = inquiry.past;
    // The scheduler of the copy reads all of these.
    let objects = present.count(Pod::RESOURCE, None) + present.count(Node::RESOURCE, None);
    if !inquiry.spend(objects * WHY_TRIAL_OBJECT_BYTES) {
        return false;
    }

    let mut model = Model::new(present, now);
    model.write("", "", reversals);
    let mut steps = 0;
    while model.step() {
        let events = model.take_written().into_iter().flat_map(|written| written.events);
        let sizes: Vec<usize> = events.map(|event| event.object.bytes.len()).collect();
        steps += 1 + sizes.len();
        if steps > WHY_TRIAL_STEPS_MAX || !inquiry.spend(sizes.iter().sum()) {
            return false;
        }
    }

    let copy = Inquiry { past: Past { present: model.view(), ..inquiry.past }, ..inquiry };
    let is_healthy = |object| rules::diagnose(copy, &object).problem.is_none();
    copy.get(subject).is_some_and(is_healthy) && !inquiry.is_exhausted()
}
