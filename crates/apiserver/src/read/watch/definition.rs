//! Detects when a CustomResourceDefinition is changed or deleted. As in Kubernetes, watches of its kind then end.
use crate::request::resource::ResourceRequest;
use crate::state::DEFINITIONS;
use api::object::Object;
use api::revision::Revision;
use api::watch_event::{EventType, WatchEvent};
use consensus::Watch;
use store::watch::WatchFilter;

/// Watches the definition of one kind.
pub(super) struct Definition {
    /// `None` for built-in kinds and under `/asof/`, where the definition cannot change.
    watch: Option<Watch>,
    /// The revision of the change, once it is known.
    ended: Option<Revision>,
}

impl Definition {
    pub(super) fn of(call: &ResourceRequest) -> Self {
        let kind = &call.kind;
        if !kind.custom() || call.past.is_some() {
            return Self { watch: None, ended: None };
        }
        let view = call.room.member().view();
        let now = call.room.kinds(&view).get(&kind.group, &kind.version, &kind.plural).map(|now| now.defined);
        // A definition's name equals the resource name of its objects.
        let (resource, name) = (Some(DEFINITIONS.into()), Some((*kind.resource).into()));
        let interest = WatchFilter { resource, name, ..WatchFilter::default() };
        // If the definition cannot be watched, end the watch; the client will reconnect.
        let watch = call.room.member().watch(interest, view.revision()).ok().filter(|_| now == Some(kind.defined));
        let ended = watch.is_none().then(|| view.revision());
        Self { watch, ended }
    }

    /// Waits for the revision at which the definition changes. Cancel-safe.
    pub(super) async fn end(&mut self) -> Revision {
        loop {
            if let Some(ended) = self.ended {
                return ended;
            }
            let Some(watch) = &mut self.watch else { return std::future::pending().await };
            let cursor = watch.cursor();
            self.ended = match watch.next().await {
                Ok(batch) => batch.events.iter().find(|event| ends(event)).map(|event| event.revision),
                Err(_) => Some(cursor),
            };
        }
    }
}

/// Whether the event deletes the definition or changes its spec or accepted names.
fn ends(event: &WatchEvent) -> bool {
    let says = |object: &Object| {
        let mut value = object.value();
        (value["spec"].take(), value["status"]["acceptedNames"].take())
    };
    match (event.act, &event.before) {
        (EventType::Added, _) => false,
        (EventType::Modified, Some(before)) => says(&event.object) != says(before),
        (EventType::Modified | EventType::Deleted, _) => true,
    }
}
