//! Records an Event on the object of a controller whose write a limit on the state has refused.
//!
//! These Events may exceed the limit a little. Each namespace has only a few names for them, and
//! none is ever updated, so more objects or more retries do not take more space.
use crate::limits::LIMIT_EVENTS_MAX;
use api::event_recorder::{KubernetesEvent, reference};
use api::typed::AnyObject;
use api::typed::core_v1::Event;
use consensus::{Leader, NOTICE_ACTOR};
use controllers::framework::events;
use model::command::{Command, CommandId, Write};
use model::object::key::Key;
use store::view::View;

const REASON: &str = "InsufficientStorage";

/// A refusal to report.
pub(super) struct Notice<'a> {
    /// An unused id for the command.
    pub(super) id: CommandId,
    pub(super) agent: &'a str,
    /// The key that the controller has reconciled.
    pub(super) about: &'a Key,
    pub(super) message: &'a str,
}

/// Submits the Event, if one is due.
pub(super) async fn record(leader: &Leader, notice: Notice<'_>) {
    let Notice { id, agent, about, message } = notice;
    let Some(write) = write(&leader.view(), about, message) else { return };
    let actor = NOTICE_ACTOR.into();
    let agent = agent.into();
    let command = Command { id, actor, agent, writes: vec![write], ..Command::default() };
    if let Err(error) = leader.submit(command).await {
        tracing::debug!(%error, "cannot record the Event about a refused write, will retry");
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
    for number in 0..LIMIT_EVENTS_MAX {
        let key = Key::new(Event::RESOURCE, &namespace, &format!("insufficient-storage.{number}"));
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
                record(
                    &member.as_leader().expect("it leads"),
                    Notice { id, agent: "a", about: &about, message: "full" },
                )
                .await;
            }
            let events = member.view().count(Event::RESOURCE, Some("shop"));
            assert_eq!(events, count.min(LIMIT_EVENTS_MAX));
        }
    }
}
