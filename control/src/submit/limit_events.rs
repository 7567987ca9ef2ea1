//! Records an Event on an object if a limit on the state has refused its controller's write, or its
//! node's Event.
//!
//! These Events may exceed the limit a little. Each namespace has only a few names for them, and
//! none is ever updated, so more objects or more retries do not take more space.
//!
//! They expire like other Events, after an hour by default. If a node's Event about a pod is
//! refused, the pod gets one of these in its place.
use api::event_recorder::{KubernetesEvent, limit_event_keys, reference};
use api::typed::AnyObject;
use api::typed::core_v1::Event;
use consensus::NOTICE_ACTOR;
use controllers::framework::events;
use model::command::{Command, CommandId, Write};
use model::object::key::Key;
use store::view::View;

const REASON: &str = "InsufficientStorage";

/// A refusal to report.
pub(crate) struct Notice<'a> {
    /// An unused id for the command.
    pub(crate) id: CommandId,
    pub(crate) agent: &'a str,
    /// The key that the controller has reconciled, or that the node's Event is about.
    pub(crate) about: &'a Key,
    pub(crate) message: &'a str,
}

impl Notice<'_> {
    /// The command that creates the Event; `None` if none is due.
    pub(crate) fn command(self, view: &View) -> Option<Command> {
        let Self { id, agent, about, message } = self;
        let writes = vec![write(view, about, message)?];
        let actor = NOTICE_ACTOR.into();
        Some(Command { id, actor, agent: agent.into(), writes, ..Command::default() })
    }
}

/// Builds the Event under the first free name of its namespace. Returns `None` if the object does
/// not exist, it has this Event, or all names are taken.
fn write(view: &View, about: &Key, message: &str) -> Option<Write> {
    let object = view.get_key(about)?;
    let api_version = AnyObject::FIELD.api_version().decode(object);
    let kind = AnyObject::FIELD.kind().decode(object);
    let about = reference(api_version.as_str()?, kind.as_str()?, object);
    let report = KubernetesEvent { component: "rutter", warning: true, reason: REASON, message };
    // There is no write in a namespace that is terminating.
    let namespace = events::write(view, &about, report, view.time())?.key.namespace;

    let uid = object.uid.to_string();
    let mut free = None;
    for key in limit_event_keys(&namespace) {
        let Some(old) = view.get_key(&key).map(|old| old.value()) else {
            free = free.or(Some(key));
            continue;
        };
        if Event::new(&old).involved_object().uid() == uid && Event::new(&old).message() == message
        {
            return None;
        }
    }

    let key = free?;
    let value = report.value(&about, &key.name, view.time());
    // `events::write` has accepted the same Event under another name.
    api::writes::create(Event::RESOURCE, &value).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::event_recorder::LIMIT_EVENTS_MAX;
    use consensus::Member;
    use model::command::{Change, Condition};
    use serde_json::json;

    async fn create(member: &Member, key: &Key, kind: &str) {
        let metadata = json!({"name": &*key.name, "namespace": &*key.namespace});
        let value = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata});
        let change = Change::Put(api::kinds::body(&key.resource, &value).expect("a body"));
        let writes = vec![Write { key: key.clone(), condition: Condition::Absent, change }];
        member.submit(store::testing::command(rt::unique(), writes)).await.expect("it is written");
    }

    #[tokio::test]
    async fn an_object_gets_one_event_and_a_namespace_only_a_few() {
        let member = Member::standalone();
        create(&member, &Key::new("namespaces", "", "shop"), "Namespace").await;
        for count in 1..=2 * LIMIT_EVENTS_MAX {
            let about = Key::new("services", "shop", &format!("s{count}"));
            create(&member, &about, "Service").await;
            for _ in 0..2 {
                let id = CommandId(rt::unique());
                let notice = Notice { id, agent: "a", about: &about, message: "full" };
                if let Some(command) = notice.command(&member.view()) {
                    member.submit(command).await.expect("it is written");
                }
            }
            let events = member.view().count(Event::RESOURCE, Some("shop"));
            assert_eq!(events, count.min(LIMIT_EVENTS_MAX));
        }
    }
}
