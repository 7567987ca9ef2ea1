//! Sets the condition `Dangling` of each FlowSchema, which is true if its
//! PriorityLevelConfiguration is missing.
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::replace;
use api::flow_control::{LEVELS, SCHEMAS};
use api::kinds::conditions::{StatusCondition, put};
use api::typed::flowcontrol_v1::FlowSchema;
use model::decision::Decision;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "flow_schema", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    match &*key.resource {
        SCHEMAS if event.event_type != EventType::Deleted => vec![key.clone()],
        // There are few schemas, so check all of them when a level is created or deleted.
        LEVELS if event.event_type != EventType::Modified => all(view),
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(SCHEMAS, None).map(|schema| schema.key.clone()).collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(schema) = view.get_key(key) else { return Ok(Decision::idle()) };
    let before = schema.value();
    let level = FlowSchema::new(&before).spec().priority_level_configuration().name();
    let (status, reason, end) = if view.get(LEVELS, "", level).is_some() {
        ("False", "Found", "and it exists")
    } else {
        ("True", "NotFound", "but there is no such object")
    };
    let message = format!(
        "This FlowSchema references the PriorityLevelConfiguration object named {level:?} {end}"
    );
    let mut after = before.clone();
    put(
        &mut after,
        StatusCondition { kind: "Dangling", status, reason, message: &message },
        now,
        false,
    );
    if before == after {
        return Ok(Decision::idle());
    }
    Ok(Decision::one(replace(schema, &after)?.into_iter().collect(), ""))
}
