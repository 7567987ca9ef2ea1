//! Watch: streams changes to the selected objects from any retained revision.
//!
//! A watcher is a cursor into the store's events and has no queue of its own. Events that are ready
//! are sent in one write, or as one WebSocket message each.
//!
//! A watch may begin with the objects of one view as ADDED events, and then continues at exactly
//! that view's revision. A client builds its cache from the events, so these rules must stay true:
//!
//! - Events arrive in the order of their revisions. If the history is no longer available, the
//!   watch ends with 410, and the client lists again.
//! - A bookmark is sent only when all events before it were sent, because the client resumes there.
//! - Silence means that nothing has changed. A member that is cut off therefore ends its watches.
//!
//! An event is encoded once for all watchers of the same format.
mod chunk;
mod definition;
mod encoder;

use crate::authorization::history;
use crate::encoding::negotiation::ResponseFormat;
use crate::flow_control::seat::Seat;
use crate::http::request::{Chunks, Content, JSON, PROTOBUF_WATCH, Response};
use crate::http::websocket::{self, Handshake};
use crate::limits::holder::Holder;
use crate::limits::{
    BOOKMARK_BEFORE_END, BOOKMARK_EVERY, CHUNK_BYTES, OBJECTS_PER_STEP, WATCH_END_MAX,
    WATCH_SECONDS_MIN,
};
use crate::read::list;
use crate::read::selection::Selection;
use crate::request::handler::Handler;
use crate::request::options::{ListOptions, ResourceVersionMatch};
use crate::resource::{ResourceRequest, access};
use crate::state::consistency;
use crate::state::{ServerState, WatchGuard};
use api::status::{Reason, Status};
use bytes::Bytes;
use chunk::Chunk;
use consensus::Watch;
use debugger::changes::accesses::stored::Subject;
use definition::DefinitionWatch;
use encoder::EventEncoder;
use futures::future::{BoxFuture, Either, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};
use rt::fair::Slot;
use rt::turns::Pace;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::watch::{Batch, RevisionTooOld};
use tokio_tungstenite::tungstenite::Message;

/// Starts a watch, whose events are the response's body.
///
/// This function only prepares a `WatchStream`. The connection then pulls one chunk after another,
/// so a slow client makes its watch fall behind, and fills no queue.
///
/// # Errors
/// 400 for an invalid selector or `includeObject`, 429 if too many watches are open, 500 if the
/// kind lacks the format, 503 if the member cannot confirm whether the user may read older history,
/// and 504 for a revision in the future. The initial objects can fail as in `list::select`. A
/// revision that has expired, or from which the user may not watch, is no error here: it becomes an
/// ERROR event with 410, as in Kubernetes.
pub async fn watch(request: ResourceRequest, options: &ListOptions) -> Result<Response, Status> {
    // The cheap refusals come first: invalid options, and too many open watches.
    let selection = Selection::new(&request, options)?;
    let encoder = EventEncoder::of(&request)?;
    let guard =
        request.state.enter_watch(request.holder.clone(), request.kind.resource.clone().into())?;

    // The events begin at the revision of the initial objects, so there is no gap between them.
    let (initial, from) = start(&request, options, &selection).await?;
    // `source` also limits how far back this user may watch: older history needs a further
    // permission, and that of Secrets has a fixed limit. The events up to `hidden_through` may be
    // from an earlier namespace of the same name, so the first of them ends the watch with 410.
    let (source, hidden_through) = source(&request, &selection, from).await?;

    // The default timeout is random, so that clients do not all reconnect at the same moment.
    let seconds = options
        .timeout_seconds
        .unwrap_or_else(|| WATCH_SECONDS_MIN + rt::random() % WATCH_SECONDS_MIN);
    let seconds = if model::rare_branch!("watch-ends-early") { seconds.min(1) } else { seconds };
    let deadline = rt::now().after(Duration::from_secs(seconds));

    let state = request.state.clone();
    let handshake = Handshake::of(&request.http);
    let protobuf =
        matches!(request.format, ResponseFormat::Protobuf | ResponseFormat::MetadataProtobuf);
    let definition = DefinitionWatch::of(&request);
    let stream = WatchStream {
        initial: initial.unwrap_or_default().into_iter(),
        pace: request.pace(),
        initial_bookmark_due: options.initial_events == Some(true),
        from,
        source,
        hidden_through,
        selection,
        encoder,
        bookmarks: options.bookmarks,
        deadline,
        // Besides events, these wake the watch: a due bookmark or the deadline, the server's stop
        // or the loss of the slot, a member that is cut off, and a changed definition of the kind.
        alarms: FuturesUnordered::from_iter([
            timer(deadline, options.bookmarks),
            stopped(state.clone(), guard.slot.clone()),
            stale(state.clone()),
            ended(definition),
        ]),
        waiting: Vec::new().into_iter(),
        unconverted: false,
        secret_read: crate::encryption::applies_to(&request.kind.resource)
            .then(|| Box::new(access::secret_read(&request, Handler::Watch))),
        last: None,
        finished: false,
        state,
        guard,
    };

    // `is_sending` lets a metric count the watches that wait for their client. `unfold` moves its
    // state several times per chunk, and a box is cheap to move.
    let chunks: Chunks =
        Box::pin(futures::stream::unfold(Box::new(stream), |mut stream| async move {
            stream.guard.is_sending.store(false, Ordering::Relaxed);
            let chunk = stream.next().await?;
            stream.guard.is_sending.store(true, Ordering::Relaxed);
            Some((chunk, stream))
        }));

    // A client that has asked for a WebSocket gets one message for each event.
    if let Some(handshake) = handshake {
        // Watches define no subprotocol. Echo the client's, as Kubernetes does.
        let messages =
            chunks.flat_map(move |chunk| futures::stream::iter(messages(chunk, protobuf)));
        return Ok(handshake.accept(handshake.first(), websocket::send_only(messages.boxed())));
    }
    Ok(Response::new(200, if protobuf { PROTOBUF_WATCH } else { JSON }, Content::Chunks(chunks)))
}

/// Splits a chunk into WebSocket messages: JSON lines as text, protobuf frames without their length
/// prefix.
fn messages(mut chunk: Bytes, protobuf: bool) -> Vec<Message> {
    let mut messages = Vec::new();
    while !chunk.is_empty() {
        if protobuf && let Some((length, _)) = chunk.split_first_chunk::<4>() {
            let end = usize::try_from(u32::from_be_bytes(*length))
                .unwrap_or(usize::MAX)
                .saturating_add(4);
            let frame = chunk.split_to(end.min(chunk.len()));
            messages.push(Message::Binary(frame.slice(4..)));
            continue;
        }
        let end = chunk.iter().position(|byte| *byte == b'\n').map_or(chunk.len(), |at| at + 1);
        let line = chunk.split_to(end);
        // JSON is always UTF-8; binary is only a fallback.
        messages.push(match tokio_tungstenite::tungstenite::Utf8Bytes::try_from(line.clone()) {
            Ok(text) => Message::Text(text),
            Err(_) => Message::Binary(line),
        });
    }
    messages
}

/// The source of events after the initial state.
enum EventSource {
    Live(Box<Watch>),
    /// The start revision is too old.
    Expired(RevisionTooOld),
    /// A watch under `/asof/` has no events after this revision.
    Past(Revision),
}

impl EventSource {
    /// Waits for the next events. Under `/asof/` it waits for ever.
    async fn next(&mut self) -> Result<Batch, RevisionTooOld> {
        match self {
            Self::Live(watch) => watch.next().await,
            Self::Expired(too_old) => Err(*too_old),
            Self::Past(_) => std::future::pending().await,
        }
    }

    /// Returns the revision up to which all events were taken from this source.
    fn cursor(&self) -> Option<Revision> {
        match self {
            Self::Live(watch) => Some(watch.cursor()),
            Self::Expired(_) => None,
            Self::Past(revision) => Some(*revision),
        }
    }
}

/// Returns the source of the events after `from`, and `WatchBounds::hidden_through`. The source is
/// `Expired` if those events are no longer retained, or if the user may not watch from that far
/// back.
async fn source(
    request: &ResourceRequest,
    selection: &Selection,
    from: Revision,
) -> Result<(EventSource, Revision), Status> {
    if request.past.is_some() {
        return Ok((EventSource::Past(from), Revision(0)));
    }
    let bounds = match history::watch_bounds(request, from).await? {
        Ok(bounds) => bounds,
        Err(too_old) => return Ok((EventSource::Expired(too_old), Revision(0))),
    };
    let interest = selection.interest(&request.kind.resource);
    let watch = request.state.member().watch(interest, bounds.from);
    Ok((
        watch.map_or_else(EventSource::Expired, |watch| EventSource::Live(Box::new(watch))),
        bounds.hidden_through,
    ))
}

/// The initial state to send, if any, and the revision after which events follow.
async fn start(
    request: &ResourceRequest,
    options: &ListOptions,
    selection: &Selection,
) -> Result<(Option<Vec<Arc<Object>>>, Revision), Status> {
    let view = match (&request.past, options.freshness) {
        (Some(past), ResourceVersionMatch::NotBefore(revision)) if revision > past.revision() => {
            return Err(consistency::too_large(revision, past.revision()));
        }
        (Some(past), _) => past.clone(),
        (None, freshness) => consistency::view(&request.state, freshness).await?,
    };
    match (options.freshness, options.initial_events) {
        (ResourceVersionMatch::NotBefore(revision), None | Some(false)) => {
            return Ok((None, revision));
        }
        (_, Some(false)) => return Ok((None, view.revision())),
        _ => {}
    }
    let all = (None, usize::MAX);
    let mut pace = request.pace();
    let objects = list::select(request, &view, selection, all, &mut pace).await?;
    Ok((Some(objects), view.revision()))
}

/// When an idle watch wakes next: at its timeout, or for a bookmark. Bookmarks are sent every
/// minute and shortly before the timeout, so that the client can resume there.
fn next_wake(deadline: rt::Instant, bookmarks: bool) -> rt::Instant {
    let left = deadline.since(rt::now());
    if !bookmarks || left <= BOOKMARK_BEFORE_END {
        return deadline;
    }
    rt::now().after(BOOKMARK_EVERY.min(left.saturating_sub(BOOKMARK_BEFORE_END)))
}

/// The state of one open watch.
struct WatchStream {
    initial: std::vec::IntoIter<Arc<Object>>,
    /// The initial events take turns with lists.
    pace: Pace<Holder>,
    /// The bookmark that ends the initial events has yet to be sent.
    initial_bookmark_due: bool,
    from: Revision,
    source: EventSource,
    /// The events up to this revision may be those of an earlier namespace of the same name.
    hidden_through: Revision,
    selection: Selection,
    encoder: EventEncoder,
    bookmarks: bool,
    deadline: rt::Instant,
    /// Wake-ups other than events. In this set they are polled only when they fire, not after every
    /// event.
    alarms: FuturesUnordered<BoxFuture<'static, WakeReason>>,
    /// The events that were taken from `source` and are not encoded yet.
    waiting: std::vec::IntoIter<Arc<WatchEvent>>,
    /// The objects of `waiting` have yet to pass the conversion webhook.
    unconverted: bool,
    /// Set if the objects are Secrets. They must be decrypted, and each event is an access.
    secret_read: Option<Box<Subject>>,
    /// The revision at which the kind's definition changed. Events up to it are still sent.
    last: Option<Revision>,
    finished: bool,
    state: Arc<ServerState>,
    guard: WatchGuard,
}

enum WakeReason {
    Batch(Result<Batch, RevisionTooOld>),
    /// The kind's definition was changed or deleted at this revision.
    Ended(Revision),
    Timer,
    Stopped,
    /// No majority has confirmed the member's view for this time.
    Stale(Duration),
}

impl WatchStream {
    /// Returns the next bytes for the client, or `None` when the watch has ended.
    ///
    /// Each call continues where the last one stopped. The response has already begun, so a failure
    /// is sent as a last event of the type ERROR, and the following call ends the watch.
    async fn next(&mut self) -> Option<Bytes> {
        // A watch that always has events never looks at its alarms, so it checks here whether
        // another client has taken its slot.
        if self.finished || self.guard.slot.is_evicted() {
            return None;
        }

        // 1. Send the initial objects, one chunk for each call, and the bookmark that ends them.
        let mut chunk = Chunk::default();
        if self.initial.len() > OBJECTS_PER_STEP {
            // The extra eighth is for the object that crosses the limit.
            chunk.buffer().reserve(CHUNK_BYTES + CHUNK_BYTES / 8);
        }
        for object in self.initial.by_ref() {
            self.pace.step().await;
            self.encoder.object(chunk.buffer(), "ADDED", &object);
            if chunk.len() >= CHUNK_BYTES {
                return Some(chunk.bytes());
            }
        }
        if std::mem::take(&mut self.initial_bookmark_due) {
            // `true` marks this bookmark as the end of the initial events.
            self.encoder.bookmark(chunk.buffer(), self.from, true);
        }
        if !chunk.is_empty() {
            return Some(chunk.bytes());
        }

        loop {
            // 2. Send the events that were received. None is left when the next step begins, so a
            //    bookmark never runs ahead of them. `unconverted` says that they must first pass
            //    the kind's conversion webhook.
            if self.unconverted
                && let Err(status) = Box::pin(self.convert_waiting()).await
            {
                return Some(self.fail(chunk, &status));
            }
            self.drain(&mut chunk);
            if !chunk.is_empty() {
                return Some(chunk.bytes());
            }

            // 3. Wait for more events or an alarm. After a change of the kind's definition, only
            //    the events up to that change are still read.
            let reason = match self.last {
                Some(last) => Box::pin(self.rest(last)).await?,
                None => self.wake().await,
            };
            match reason {
                WakeReason::Stopped => {
                    // A last bookmark lets the client resume on another member.
                    self.finished = true;
                    return self.bookmark(chunk);
                }
                WakeReason::Stale(age) => {
                    model::mark!("watch-ended-by-stale-member");
                    return Some(self.fail(chunk, &consistency::stale(age)));
                }
                WakeReason::Ended(revision) => self.last = Some(revision),
                WakeReason::Batch(Ok(batch)) => self.receive(batch.events),
                WakeReason::Batch(Err(too_old)) => {
                    model::mark!("watch-expired");
                    return Some(self.fail(chunk, &expired(too_old)));
                }
                WakeReason::Timer if rt::now() >= self.deadline => return None,
                WakeReason::Timer => {
                    self.alarms.push(timer(self.deadline, self.bookmarks));
                    if self.bookmarks && self.source.cursor().is_some() {
                        return self.bookmark(chunk);
                    }
                }
            }
        }
    }

    /// Ends the watch, and returns its last chunk with an ERROR event.
    fn fail(&mut self, mut chunk: Chunk, status: &Status) -> Bytes {
        self.finished = true;
        self.encoder.error(chunk.buffer(), status);
        chunk.bytes()
    }

    fn receive(&mut self, events: Vec<Arc<WatchEvent>>) {
        self.waiting = events.into_iter();
        self.unconverted = self.selection.converter.is_some();
    }

    /// Converts the objects of the waiting events that `write_waiting` may look at.
    async fn convert_waiting(&mut self) -> Result<(), Status> {
        self.unconverted = false;
        let Some(converter) = &self.selection.converter else { return Ok(()) };
        let mut events: Vec<WatchEvent> = self.waiting.by_ref().map(Arc::unwrap_or_clone).collect();
        let mut places = Vec::new();
        for WatchEvent { event_type, object, before, .. } in &mut events {
            places.push(object);
            if *event_type == EventType::Modified && !self.selection.is_all() {
                places.extend(before.as_mut());
            }
        }
        places.retain(|object| self.selection.may_match(object));

        let mut objects: Vec<Arc<Object>> =
            places.iter().map(|object| Arc::clone(object)).collect();
        converter.objects(&Seat::default(), &mut objects).await?;
        for (place, object) in places.into_iter().zip(objects) {
            *place = object;
        }
        self.waiting = events.into_iter().map(Arc::new).collect::<Vec<_>>().into_iter();
        Ok(())
    }

    /// Appends a bookmark; `None` if the client does not allow bookmarks.
    fn bookmark(&self, mut chunk: Chunk) -> Option<Bytes> {
        let cursor = self.source.cursor()?;
        if !self.bookmarks {
            return None;
        }
        self.encoder.bookmark(chunk.buffer(), cursor, false);
        Some(chunk.bytes())
    }

    /// Writes waiting events, up to one chunk.
    fn drain(&mut self, chunk: &mut Chunk) {
        let before = self.waiting.len();
        self.write_waiting(chunk);
        let written = u64::try_from(before - self.waiting.len()).unwrap_or_default();
        self.state.metrics.count_watch_events(written);
    }

    /// Encodes waiting events until the chunk is full.
    ///
    /// The client caches only the selected objects, so an event's type says what happens to that
    /// cache. With the selector `app=web`, a pod that gains this label is ADDED, and one that loses
    /// it is DELETED, although both were only modified. An event that cannot be shown ends the
    /// watch with 410, because skipping it would leave the cache wrong.
    fn write_waiting(&mut self, chunk: &mut Chunk) {
        for event in self.waiting.by_ref() {
            if event.revision <= self.hidden_through {
                // The event may be from an earlier namespace of the same name. The client must list
                // again, so that it sees only the current one.
                self.finished = true;
                return self
                    .encoder
                    .error(chunk.buffer(), &expired(RevisionTooOld { oldest: event.revision }));
            }

            let matches = self.selection.matches(&event.object);
            let before = || event.before.as_deref().filter(|before| self.selection.matches(before));
            let left;
            let (event_type, object) = match event.event_type {
                EventType::Added if matches => ("ADDED", &event.object),
                EventType::Deleted if matches => ("DELETED", &event.object),
                EventType::Modified
                    if matches && (self.selection.is_all() || before().is_some()) =>
                {
                    ("MODIFIED", &event.object)
                }
                EventType::Modified if matches => {
                    model::mark!("object-entered-watch-selection");
                    ("ADDED", &event.object)
                }
                // The object no longer matches: send its previous state as DELETED at this
                // revision.
                EventType::Modified => {
                    let Some(before) = before() else { continue };
                    if injected(Bug::UnselectedObjectKept) {
                        continue;
                    }
                    model::mark!("object-left-watch-selection");
                    left = Arc::new(before.at(event.revision));
                    ("DELETED", &left)
                }
                EventType::Added | EventType::Deleted => continue,
            };

            // Secrets are stored encrypted, and are opened only for the events that are sent.
            if self.secret_read.is_none() {
                chunk.add(self.encoder.event(event_type, object));
            } else if let Some(read) = &self.secret_read
                && let Ok(opened) = self.state.config.keys.open(object)
            {
                access::note(&self.state, Subject::clone(read));
                chunk.add(self.encoder.event(event_type, &opened));
            } else {
                // The key is forgotten, or has not arrived yet. A new list helps in both cases.
                self.finished = true;
                let too_old = RevisionTooOld { oldest: event.revision };
                return self.encoder.error(chunk.buffer(), &expired(too_old));
            }
            if chunk.len() >= CHUNK_BYTES {
                return;
            }
        }
    }

    /// The next events up to `last`, or the failure to read them; `None` if there are no more.
    async fn rest(&mut self, last: Revision) -> Option<WakeReason> {
        let EventSource::Live(watch) = &mut self.source else { return None };
        let mut batch = if watch.in_memory() {
            watch.next().now_or_never()?
        } else {
            rt::timeout(WATCH_END_MAX, watch.next()).await?
        };
        if let Ok(batch) = &mut batch {
            batch.events.retain(|event| event.revision <= last);
            if batch.events.is_empty() {
                return None;
            }
        }
        Some(WakeReason::Batch(batch))
    }

    /// Waits for events or an alarm. Events come first if both are ready.
    async fn wake(&mut self) -> WakeReason {
        match select(std::pin::pin!(self.source.next()), self.alarms.next()).await {
            Either::Left((batch, _)) => WakeReason::Batch(batch),
            Either::Right((alarm, _)) => alarm.unwrap_or(WakeReason::Stopped),
        }
    }
}

fn timer(deadline: rt::Instant, bookmarks: bool) -> BoxFuture<'static, WakeReason> {
    rt::sleep_until(next_wake(deadline, bookmarks)).map(|()| WakeReason::Timer).boxed()
}

/// Fires when the server stops, or when another client takes the watch's slot.
fn stopped(state: Arc<ServerState>, slot: Slot<Holder>) -> BoxFuture<'static, WakeReason> {
    async move { rt::race(state.stopped(), slot.evicted()).map(|()| WakeReason::Stopped).await }
        .boxed()
}

/// Fires when no majority has confirmed the member's view for too long. Without this alarm, the
/// client of a member that is cut off would take silence for "no changes".
fn stale(state: Arc<ServerState>) -> BoxFuture<'static, WakeReason> {
    async move { WakeReason::Stale(state.member().stale().await) }.boxed()
}

fn ended(mut definition: DefinitionWatch) -> BoxFuture<'static, WakeReason> {
    async move { WakeReason::Ended(definition.end().await) }.boxed()
}

/// 410 for a revision that is not retained, or that the user may not read.
fn expired(too_old: RevisionTooOld) -> Status {
    Status::new(
        410,
        Reason::Expired,
        format!(
            "too old resource version: the oldest that can be watched from is {}",
            too_old.oldest
        ),
    )
}
