//! Detects when a CustomResourceDefinition is changed or deleted. As in Kubernetes, watches of its
//! kind then end.
use crate::resource::ResourceRequest;
use api::kinds::apiextensions::custom_resource_definition::outline::{self, DEFINITIONS};
use consensus::Watch;
use model::object::{Object, raw};
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};
use store::watch::WatchFilter;

/// Watches the definition of one kind.
pub(super) struct DefinitionWatch {
    /// `None` for built-in kinds and under `/asof/`, where the definition cannot change.
    watch: Option<Watch>,
    /// The revision of the change, once it is known.
    ended: Option<Revision>,
}

impl DefinitionWatch {
    /// Starts to watch the definition of the request's kind, if that is a custom one.
    pub(super) fn of(request: &ResourceRequest) -> Self {
        let kind = &request.kind;
        if !kind.custom() || request.past.is_some() {
            return Self { watch: None, ended: None };
        }
        let view = request.state.member().view();
        let now = request
            .state
            .kinds(&view)
            .get(&kind.group, &kind.version, &kind.plural)
            .map(|now| now.defined);
        // A definition's name equals the resource name of its objects.
        let resource = Some(DEFINITIONS.into());
        let name = Some((*kind.resource).into());
        let interest = WatchFilter { resource, name, ..WatchFilter::default() };
        // If the definition cannot be watched, end the watch; the client will reconnect.
        let watch = request.state.member().watch(interest, view.revision()).ok();
        // The same holds if the definition has changed since the request found its kind.
        let watch = if now == Some(kind.defined) { watch } else { None };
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
                Ok(batch) => batch
                    .events
                    .iter()
                    .find(|event| changes_kind(event))
                    .map(|event| event.revision),
                Err(_) => Some(cursor),
            };
        }
    }
}

/// Whether the event deletes the definition or changes its spec or accepted names.
fn changes_kind(event: &WatchEvent) -> bool {
    match (event.event_type, &event.before) {
        (EventType::Added, _) => false,
        (EventType::Modified, Some(before)) => differs(before, &event.object),
        (EventType::Modified | EventType::Deleted, _) => true,
    }
}

/// Whether two versions of a definition differ in their spec or accepted names. Each watcher of the
/// kind runs this, so it compares the schemas without decoding them.
fn differs(old: &Object, new: &Object) -> bool {
    raw::get(&old.bytes, &["spec"]) != raw::get(&new.bytes, &["spec"])
        || outline::accepted_names(old) != outline::accepted_names(new)
}
