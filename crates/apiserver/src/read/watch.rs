//! Watch: what happens to the selected objects, from any revision that is kept. A watcher is a cursor; its frames are the
//! objects' own bytes, coalesced into one write; over a WebSocket each is a message. It holds back nothing and remembers nothing.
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
/// As `query::list_options` and `Selection::new`; a revision that is gone is told in the stream, as in Kubernetes.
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
    // `unfold` moves its state several times for each piece: a box is cheap to move.
    let pieces: Pieces = Box::pin(futures::stream::unfold(Box::new(stream), |mut stream| async move {
        let piece = stream.next().await?;
        Some((piece, stream))
    }));
    if let Some(handshake) = handshake {
        // No subprotocol says anything of watches: the client's own is repeated, as in Kubernetes.
        let messages = pieces.flat_map(move |piece| futures::stream::iter(messages(piece, protobuf)));
        return Ok(handshake.answer(handshake.first(), websocket::sends(messages.boxed())));
    }
    Ok(Response::new(200, if protobuf { PROTOBUF_WATCH } else { JSON }, Content::Pieces(pieces)))
}

/// The frames of a piece, each a message: a line of JSON as text, or protobuf without its length.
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
        // What is written is text; should it not be, its bytes go as they are.
        messages.push(match tokio_tungstenite::tungstenite::Utf8Bytes::try_from(line.clone()) {
            Ok(text) => Message::Text(text),
            Err(_) => Message::Binary(line),
        });
    }
    messages
}

/// What happens after the initial state.
enum Source {
    Live(Box<Watch>),
    /// The watch cannot begin there.
    Gone(RevisionTooOld),
    /// Nothing: the watch is about the past, which this revision ends.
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

/// The events after `from`, and when the watched namespace was created if the caller may not see one that had its name before.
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

/// When a quiet watch is looked at next: for its end, and for bookmarks every minute and shortly before its end, so that whoever
/// watches again can go on from there.
fn next_look(ends: rt::Instant, bookmarks: bool) -> rt::Instant {
    let left = ends.since(rt::now());
    if !bookmarks || left <= BOOKMARK_BEFORE_END {
        return ends;
    }
    rt::now().after(BOOKMARK_EVERY.min(left.saturating_sub(BOOKMARK_BEFORE_END)))
}

struct Stream {
    initial: std::vec::IntoIter<Arc<Object>>,
    /// The end of the present state is still to be marked.
    marked: bool,
    from: Revision,
    source: Source,
    /// When the namespace was created; an older object belonged to another one of that name, which the caller may not see.
    namespace: Option<Millis>,
    selection: Selection,
    writer: Writer,
    bookmarks: bool,
    ends: rt::Instant,
    /// What wakes the watch besides events. In this set they are polled only when they fire, not after every event.
    alarms: FuturesUnordered<BoxFuture<'static, Woken>>,
    waiting: std::vec::IntoIter<Arc<WatchEvent>>,
    /// The revision at which the kind ended: what happened until then is still told.
    last: Option<Revision>,
    over: bool,
    room: Arc<ServerState>,
    #[expect(dead_code, reason = "held until the stream is dropped")]
    ticket: WatchGuard,
}

enum Woken {
    Batch(Result<Batch, RevisionTooOld>),
    /// The kind ended at this revision.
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
                    // Whoever goes on at another member knows from where.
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

    /// How far it has come, for a client that wants to know; `None` for one that does not.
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
                // The client lists anew and sees the namespace as it is.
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
                // It is selected no more: for this watcher it went away, as it was, at this revision.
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

    /// More of what happened up to `last`; `None` if that was all.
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

/// What ends a watch whose revision is no longer kept, or not for this client.
fn gone(behind: RevisionTooOld) -> Status {
    Status::new(
        410,
        "Expired",
        format!("too old resource version: the oldest that can be watched from is {}", behind.oldest),
    )
}
