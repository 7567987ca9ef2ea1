//! Watch: streams changes to the selected objects from any retained revision.
//!
//! A watcher is a cursor into the store's events and has no queue of its own. Events that are ready are sent in one
//! write, or as one WebSocket message each.
mod chunk;
mod definition;
pub mod encoded_events;
mod encoder;

use crate::authorization::history::{self, Showing};
use crate::encoding::negotiation::ResponseFormat;
use crate::http::request::{Content, JSON, PROTOBUF_WATCH, Pieces, Response};
use crate::http::websocket::{self, Handshake};
use crate::limits::{BOOKMARK_BEFORE_END, BOOKMARK_EVERY, CHUNK_BYTES, WATCH_END_MAX, WATCH_SECONDS_MIN};
use crate::read::consistency;
use crate::read::list::selected;
use crate::read::selection::Selection;
use crate::request::options::{ListOptions, ResourceVersionMatch};
use crate::request::resource::ResourceRequest;
use crate::state::{ServerState, WatchGuard, WatchInfo};
use api::object::Object;
use api::revision::{Millis, Revision};
use api::status::Status;
use api::watch_event::{EventType, WatchEvent};
use bytes::Bytes;
use chunk::Piece;
use consensus::Watch;
use definition::Definition;
use encoder::Writer;
use futures::future::{BoxFuture, Either, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use store::watch::{Batch, RevisionTooOld};
use tokio_tungstenite::tungstenite::Message;

/// # Errors
/// As `Selection::new` and `consistency::view`. An expired revision is reported as an ERROR event, as in Kubernetes.
pub async fn watch(call: ResourceRequest, options: &ListOptions) -> Result<Response, Status> {
    let selection = Selection::new(&call, options)?;
    let writer = Writer::of(&call)?;
    let info = WatchInfo { resource: call.kind.resource.clone().into(), user: call.user.name.clone() };
    let ticket = call.room.enter_watch(info)?;
    let (initial, from) = start(&call, options, &selection).await?;
    let (source, namespace) = source(&call, &selection, from).await?;
    let seconds = options.timeout_seconds.unwrap_or_else(|| WATCH_SECONDS_MIN + rt::random() % WATCH_SECONDS_MIN);
    let ends = rt::now().after(Duration::from_secs(seconds));
    let room = call.room.clone();
    let handshake = Handshake::of(&call.request);
    let protobuf = matches!(call.form, ResponseFormat::Protobuf | ResponseFormat::MetadataProtobuf);
    let definition = Definition::of(&call);
    let stream = Stream {
        initial: initial.into_iter().flatten().collect::<Vec<_>>().into_iter(),
        marked: options.initial_events == Some(true),
        from,
        source,
        namespace,
        selection,
        writer,
        bookmarks: options.bookmarks,
        ends,
        alarms: FuturesUnordered::from_iter([timer(ends, options.bookmarks), stopped(room.clone()), ended(definition)]),
        waiting: Vec::new().into_iter(),
        last: None,
        over: false,
        room,
        ticket,
    };
    // `unfold` moves its state several times per chunk, and a box is cheap to move.
    let pieces: Pieces = Box::pin(futures::stream::unfold(Box::new(stream), |mut stream| async move {
        let piece = stream.next().await?;
        Some((piece, stream))
    }));
    if let Some(handshake) = handshake {
        // Watches define no subprotocol. Echo the client's, as Kubernetes does.
        let messages = pieces.flat_map(move |piece| futures::stream::iter(messages(piece, protobuf)));
        return Ok(handshake.answer(handshake.first(), websocket::sends(messages.boxed())));
    }
    Ok(Response::new(200, if protobuf { PROTOBUF_WATCH } else { JSON }, Content::Pieces(pieces)))
}

/// Splits a chunk into WebSocket messages: JSON lines as text, protobuf frames without their length prefix.
fn messages(mut piece: Bytes, protobuf: bool) -> Vec<Message> {
    let mut messages = Vec::new();
    while !piece.is_empty() {
        if let (true, Some((length, _))) = (protobuf, piece.split_first_chunk::<4>()) {
            let end = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX).saturating_add(4);
            let frame = piece.split_to(end.min(piece.len()));
            messages.push(Message::Binary(frame.slice(4..)));
            continue;
        }
        let end = piece.iter().position(|byte| *byte == b'\n').map_or(piece.len(), |at| at + 1);
        let line = piece.split_to(end);
        // JSON is always UTF-8; binary is only a fallback.
        messages.push(match tokio_tungstenite::tungstenite::Utf8Bytes::try_from(line.clone()) {
            Ok(text) => Message::Text(text),
            Err(_) => Message::Binary(line),
        });
    }
    messages
}

/// The source of events after the initial state.
enum Source {
    Live(Box<Watch>),
    /// The start revision is too old.
    Gone(RevisionTooOld),
    /// A watch under `/asof/` has no events after this revision.
    Past(Revision),
}

impl Source {
    /// As `Watch::next`.
    async fn next(&mut self) -> Result<Batch, RevisionTooOld> {
        match self {
            Self::Live(watch) => watch.next().await,
            Self::Gone(behind) => Err(*behind),
            Self::Past(_) => std::future::pending().await,
        }
    }

    /// Every event up to here was sent or is not selected.
    fn cursor(&self) -> Option<Revision> {
        match self {
            Self::Live(watch) => Some(watch.cursor()),
            Self::Gone(_) => None,
            Self::Past(revision) => Some(*revision),
        }
    }
}

/// The events after `from`. Also returns the namespace's creation time if the user may not see an earlier namespace of
/// that name.
async fn source(
    call: &ResourceRequest,
    selection: &Selection,
    from: Revision,
) -> Result<(Source, Option<Millis>), Status> {
    if call.past.is_some() {
        return Ok((Source::Past(from), None));
    }
    let reach = history::reach(call, from).await?;
    if from < reach.oldest {
        return Ok((Source::Gone(RevisionTooOld { oldest: reach.oldest }), None));
    }
    let watch = call.room.member().watch(selection.interest(&call.kind.resource), from);
    Ok((watch.map_or_else(Source::Gone, |watch| Source::Live(Box::new(watch))), reach.namespace))
}

/// The initial state to send, if any, and the revision after which events follow.
async fn start(
    call: &ResourceRequest,
    options: &ListOptions,
    selection: &Selection,
) -> Result<(Option<Vec<Arc<Object>>>, Revision), Status> {
    let view = match (&call.past, options.freshness) {
        (Some(past), ResourceVersionMatch::NotBefore(revision)) if revision > past.revision() => {
            return Err(consistency::too_large(revision, past.revision()));
        }
        (Some(past), _) => past.clone(),
        (None, freshness) => consistency::view(&call.room, freshness).await?,
    };
    match (options.freshness, options.initial_events) {
        (ResourceVersionMatch::NotBefore(revision), None | Some(false)) => return Ok((None, revision)),
        (_, Some(false)) => return Ok((None, view.revision())),
        _ => {}
    }
    let showing = Showing::of(call, &view);
    let objects = selected(call, &view, selection, None).map(|object| showing.object(object));
    Ok((Some(objects.collect::<Result<_, _>>()?), view.revision()))
}

/// When an idle watch wakes next: at its timeout, or for a bookmark. Bookmarks are sent every minute and shortly before
/// the timeout, so that the client can resume there.
fn next_look(ends: rt::Instant, bookmarks: bool) -> rt::Instant {
    let left = ends.since(rt::now());
    if !bookmarks || left <= BOOKMARK_BEFORE_END {
        return ends;
    }
    rt::now().after(BOOKMARK_EVERY.min(left.saturating_sub(BOOKMARK_BEFORE_END)))
}

struct Stream {
    initial: std::vec::IntoIter<Arc<Object>>,
    /// The bookmark that ends the initial events has yet to be sent.
    marked: bool,
    from: Revision,
    source: Source,
    /// Creation time of the namespace. Older objects belong to an earlier namespace of that name, which the user may
    /// not see.
    namespace: Option<Millis>,
    selection: Selection,
    writer: Writer,
    bookmarks: bool,
    ends: rt::Instant,
    /// Wake-ups other than events. In this set they are polled only when they fire, not after every event.
    alarms: FuturesUnordered<BoxFuture<'static, Woken>>,
    waiting: std::vec::IntoIter<Arc<WatchEvent>>,
    /// The revision at which the kind's definition changed. Events up to it are still sent.
    last: Option<Revision>,
    over: bool,
    room: Arc<ServerState>,
    #[expect(dead_code, reason = "held until the stream is dropped")]
    ticket: WatchGuard,
}

enum Woken {
    Batch(Result<Batch, RevisionTooOld>),
    /// The kind's definition was changed or deleted at this revision.
    Ended(Revision),
    Timer,
    Stopped,
}

impl Stream {
    async fn next(&mut self) -> Option<Bytes> {
        if self.over {
            return None;
        }
        let mut piece = Piece::default();
        for object in self.initial.by_ref() {
            self.writer.object(piece.buffer(), "ADDED", &object);
            if piece.len() >= CHUNK_BYTES {
                return Some(piece.bytes());
            }
        }
        if std::mem::take(&mut self.marked) {
            self.writer.bookmark(piece.buffer(), self.from, true);
        }
        if !piece.is_empty() {
            return Some(piece.bytes());
        }
        loop {
            self.drain(&mut piece);
            if !piece.is_empty() {
                return Some(piece.bytes());
            }
            if let Some(last) = self.last {
                self.waiting = Box::pin(self.rest(last)).await?.into_iter();
                continue;
            }
            match self.wake().await {
                Woken::Stopped => {
                    // A last bookmark lets the client resume on another member.
                    self.over = true;
                    return self.bookmark(piece);
                }
                Woken::Ended(revision) => self.last = Some(revision),
                Woken::Batch(Ok(batch)) => self.waiting = batch.events.into_iter(),
                Woken::Batch(Err(behind)) => {
                    self.over = true;
                    self.writer.error(piece.buffer(), &gone(behind));
                    return Some(piece.bytes());
                }
                Woken::Timer if rt::now() >= self.ends => return None,
                Woken::Timer => {
                    self.alarms.push(timer(self.ends, self.bookmarks));
                    if self.bookmarks && self.source.cursor().is_some() {
                        return self.bookmark(piece);
                    }
                }
            }
        }
    }

    /// Appends a bookmark; `None` if the client does not allow bookmarks.
    fn bookmark(&self, mut piece: Piece) -> Option<Bytes> {
        let cursor = self.source.cursor().filter(|_| self.bookmarks)?;
        self.writer.bookmark(piece.buffer(), cursor, false);
        Some(piece.bytes())
    }

    /// Writes waiting events, up to one chunk.
    fn drain(&mut self, piece: &mut Piece) {
        let before = self.waiting.len();
        self.write_waiting(piece);
        let written = u64::try_from(before - self.waiting.len()).unwrap_or_default();
        self.room.metrics.watched(written);
    }

    fn write_waiting(&mut self, piece: &mut Piece) {
        for event in self.waiting.by_ref() {
            if self.namespace.is_some_and(|created| event.object.created < created) {
                // Make the client relist, so that it sees only the current namespace.
                self.over = true;
                return self.writer.error(piece.buffer(), &gone(RevisionTooOld { oldest: event.revision }));
            }
            let now = self.selection.matches(&event.object);
            let before = || event.before.as_deref().filter(|before| self.selection.matches(before));
            match event.act {
                EventType::Added if now => piece.add(self.writer.event("ADDED", &event.object)),
                EventType::Deleted if now => piece.add(self.writer.event("DELETED", &event.object)),
                EventType::Modified if now && (self.selection.is_all() || before().is_some()) => {
                    piece.add(self.writer.event("MODIFIED", &event.object));
                }
                EventType::Modified if now => piece.add(self.writer.event("ADDED", &event.object)),
                // The object no longer matches: send its previous state as DELETED at this revision.
                EventType::Modified => {
                    if let Some(before) = before() {
                        piece.add(self.writer.event("DELETED", &before.at(event.revision)));
                    }
                }
                EventType::Added | EventType::Deleted => {}
            }
            if piece.len() >= CHUNK_BYTES {
                return;
            }
        }
    }

    /// The next events up to `last`; `None` if there are no more.
    async fn rest(&mut self, last: Revision) -> Option<Vec<Arc<WatchEvent>>> {
        let Source::Live(watch) = &mut self.source else { return None };
        let batch = if watch.in_memory() {
            watch.next().now_or_never()?
        } else {
            rt::timeout(WATCH_END_MAX, watch.next()).await?
        };
        let events: Vec<_> = batch.ok()?.events.into_iter().filter(|event| event.revision <= last).collect();
        (!events.is_empty()).then_some(events)
    }

    async fn wake(&mut self) -> Woken {
        match select(std::pin::pin!(self.source.next()), self.alarms.next()).await {
            Either::Left((batch, _)) => Woken::Batch(batch),
            Either::Right((alarm, _)) => alarm.unwrap_or(Woken::Stopped),
        }
    }
}

fn timer(ends: rt::Instant, bookmarks: bool) -> BoxFuture<'static, Woken> {
    rt::sleep_until(next_look(ends, bookmarks)).map(|()| Woken::Timer).boxed()
}

fn stopped(room: Arc<ServerState>) -> BoxFuture<'static, Woken> {
    async move { room.stopped().map(|()| Woken::Stopped).await }.boxed()
}

fn ended(mut definition: Definition) -> BoxFuture<'static, Woken> {
    async move { Woken::Ended(definition.end().await) }.boxed()
}

/// 410 for a revision that is not retained, or that the user may not read.
fn gone(behind: RevisionTooOld) -> Status {
    Status::new(
        410,
        "Expired",
        format!("too old resource version: the oldest that can be watched from is {}", behind.oldest),
    )
}
