//! The shim's event loop: polls all pipes, sockets and processes of the pod, and copies bytes
//! between them.
mod processes;

use super::child::{ChildProcess, Exit};
use super::connection::{Session, SessionState};
use super::console;
use super::engine::ShimEngine;
use super::error::ShimError;
use super::log::LogWriter;
use super::oci_engine::Operation;
use super::protocol::{ContainerRecord, ShimReply, ShimRequest, frame, take_frame};
use crate::limits::{RUNTIME_CALLS_MAX, SHIM_REQUEST_MAX};
use model::revision::Millis;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signalfd::SignalFd;
use node::limits::STREAM_FRAME_MAX;
use node::runtime::ContainerExit;
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::time::Duration;

/// Bytes buffered for a slow reader before backpressure applies.
const PENDING_MAX: usize = 256 * 1024;
/// An attached client that is this far behind is disconnected, so that it never blocks the
/// container.
const ATTACH_PENDING_MAX: usize = 4 * 1024 * 1024;
/// How often deadlines are checked and finished sessions are closed, while there may be any.
const TICK: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Token {
    Listener,
    Session(u64),
    Stdin(u64),
    Output(u64, bool),
    Exit,
}

enum Role {
    Container(Container),
    Exec { session: u64, container: String, awaits_output: bool },
}

struct Container {
    record: Box<ContainerRecord>,
    log: LogWriter,
    started: Millis,
}

struct TrackedChild {
    role: Role,
    streams: ChildProcess,
    to_stdin: Vec<u8>,
    close_stdin: bool,
    /// Set for an exec that has exited, but whose output is still open. Its pid is no longer valid.
    exit: Option<Exit>,
}

/// An operation of the runtime that has not finished yet.
struct Pending {
    operation: Box<Operation>,
    /// The id of the container.
    id: String,
    purpose: Purpose,
}

/// What follows an operation. `session` waits for the reply.
enum Purpose {
    Start {
        session: u64,
        container: Container,
    },
    Exec {
        session: u64,
        awaits_output: bool,
    },
    Update {
        session: u64,
    },
    Signal {
        signal: i32,
    },
    KillExec,
    /// The exit is recorded afterwards, when no process of the container is left. `session` is that
    /// of a failed start.
    Delete {
        session: Option<u64>,
        started: Millis,
        end: ContainerExit,
    },
}

pub(super) struct EventLoop {
    dir: PathBuf,
    engine: ShimEngine,
    listener: UnixListener,
    /// Readable when a child has exited.
    exits: SignalFd,
    sessions: BTreeMap<u64, Session>,
    children: BTreeMap<u64, TrackedChild>,
    /// By the pid of the running call.
    pending: BTreeMap<i32, Pending>,
    /// By pid. A process can exit before the call that has started it.
    early_exits: BTreeMap<i32, Exit>,
    next: u64,
    ending: bool,
}

impl EventLoop {
    pub(super) fn new(
        dir: PathBuf,
        engine: ShimEngine,
        listener: UnixListener,
        exits: SignalFd,
    ) -> Self {
        Self {
            dir,
            engine,
            listener,
            exits,
            sessions: BTreeMap::new(),
            children: BTreeMap::new(),
            pending: BTreeMap::new(),
            early_exits: BTreeMap::new(),
            next: 1,
            ending: false,
        }
    }

    /// Runs until the sandbox is stopped.
    pub(super) fn run(mut self) -> Result<(), ShimError> {
        // A process of gVisor may have exited before `exits` was opened.
        self.reap();
        loop {
            for (token, flags) in self.wait()? {
                self.handle_event(token, flags);
            }
            self.reap();
            self.finish_exited_execs();
            self.process_sessions();
            self.flush();
            if self.ending
                && self.children.is_empty()
                && self.pending.is_empty()
                && self.sessions.values().all(|session| session.output.is_empty())
            {
                if let Some(engine) = self.engine.oci() {
                    engine.close();
                }
                return Ok(());
            }
        }
    }

    fn wait(&self) -> Result<Vec<(Token, PollFlags)>, ShimError> {
        let mut tokens = vec![Token::Listener];
        let mut fds = vec![PollFd::new(self.listener.as_fd(), PollFlags::POLLIN)];
        for (key, session) in &self.sessions {
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::POLLIN, !session.ended && self.accepts_input(session));
            flags.set(PollFlags::POLLOUT, !session.output.is_empty());
            // `poll` always reports a closed connection, which must end the command of an exec.
            if !flags.is_empty() || matches!(session.state, SessionState::Exec { .. }) {
                tokens.push(Token::Session(*key));
                fds.push(PollFd::new(session.stream.as_fd(), flags));
            }
        }
        for (key, child) in &self.children {
            if let (Some(stdin), false) = (&child.streams.stdin, child.to_stdin.is_empty()) {
                tokens.push(Token::Stdin(*key));
                fds.push(PollFd::new(stdin.as_fd(), PollFlags::POLLOUT));
            }
            let slow = matches!(
                child.role,
                Role::Exec { session, .. } if self.sessions.get(&session).is_some_and(
                    |s| s.output.len() >= PENDING_MAX
                )
            );
            for (is_stderr, pipe) in [(false, &child.streams.stdout), (true, &child.streams.stderr)]
            {
                if let (Some(pipe), false) = (pipe, slow) {
                    let mut flags = PollFlags::POLLIN;
                    flags.set(
                        PollFlags::POLLOUT,
                        !is_stderr && child.streams.tty && !child.to_stdin.is_empty(),
                    );
                    tokens.push(Token::Output(*key, is_stderr));
                    fds.push(PollFd::new(pipe.as_fd(), flags));
                }
            }
        }
        tokens.push(Token::Exit);
        fds.push(PollFd::new(self.exits.as_fd(), PollFlags::POLLIN));
        match poll(&mut fds, self.timeout()) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(ShimError::Poll(error)),
        }
        let ready = tokens.into_iter().zip(&fds).filter_map(|(token, fd)| {
            Some((token, fd.revents()?)).filter(|(_, flags)| !flags.is_empty())
        });
        Ok(ready.collect())
    }

    /// Containers that only run, and the agent's wait for their events, need no tick.
    fn timeout(&self) -> PollTimeout {
        let only_waits = |session: &Session| matches!(session.state, SessionState::Events);
        let is_container = |child: &TrackedChild| matches!(child.role, Role::Container(_));
        if !self.ending
            && self.pending.is_empty()
            && self.sessions.values().all(only_waits)
            && self.children.values().all(is_container)
        {
            return PollTimeout::NONE;
        }
        PollTimeout::try_from(TICK).unwrap_or(PollTimeout::MAX)
    }

    /// Whether more input of the session can be buffered.
    fn accepts_input(&self, session: &Session) -> bool {
        let has_capacity = |child: &u64| {
            self.children.get(child).is_some_and(|child| child.to_stdin.len() < PENDING_MAX)
        };
        match &session.state {
            SessionState::Exec { child } => has_capacity(child),
            SessionState::Attach { container, .. } => {
                self.child_of(container).is_some_and(|child| has_capacity(&child))
            }
            SessionState::Waiting => session.input.len() < PENDING_MAX,
            _ => true,
        }
    }

    fn handle_event(&mut self, token: Token, flags: PollFlags) {
        match token {
            Token::Listener => self.accept(),
            Token::Session(key) => self.read_session(key, flags),
            Token::Stdin(key) => self.write_stdin(key),
            Token::Output(key, is_stderr) => {
                if flags.contains(PollFlags::POLLOUT) {
                    self.write_stdin(key);
                }
                self.read_output(key, is_stderr);
            }
            Token::Exit => self.exits.read_signal().ignore_error("`reap` finds all exits"),
        }
    }

    fn accept(&mut self) {
        // The usual error is an empty queue. After any other, the connection stays queued, and
        // `poll` reports it again.
        while let Ok((stream, _)) = self.listener.accept() {
            if stream.set_nonblocking(true).is_ok() {
                self.sessions.insert(self.next, Session::new(stream));
                self.next += 1;
            }
        }
    }

    fn read_session(&mut self, key: u64, flags: PollFlags) {
        let Some(session) = self.sessions.get_mut(&key) else { return };
        let is_exec = matches!(session.state, SessionState::Exec { .. });
        if flags.contains(PollFlags::POLLERR) || is_exec && flags.contains(PollFlags::POLLHUP) {
            session.broken = true;
        }
        // A read cannot tell a lost client from the end of its input; only `poll` can. The command
        // of a lost client must not read an end, and commit half of its input, before it is killed.
        if is_exec && (session.broken || !flags.contains(PollFlags::POLLIN)) {
            return;
        }
        let mut buffer = [0; 16 * 1024];
        match session.stream.read(&mut buffer) {
            Ok(0) => session.ended = true,
            Ok(count) => session.input.extend_from_slice(&buffer[..count]),
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(_) => session.broken = true,
        }
    }

    /// Handles the buffered input of all sessions, and closes finished ones.
    fn process_sessions(&mut self) {
        let keys: Vec<u64> = self.sessions.keys().copied().collect();
        for key in keys {
            let Some(mut session) = self.sessions.remove(&key) else { continue };
            let mut request = None;
            match &mut session.state {
                SessionState::AwaitingRequest => request = self.read_request(&mut session),
                SessionState::Waiting => {}
                SessionState::Exec { child } => {
                    let child = *child;
                    self.forward_frames(&mut session, child, true);
                }
                SessionState::Attach { container, stdin } => {
                    let container = container.clone();
                    let stdin = *stdin;
                    if let Some(child) = self.child_of(&container) {
                        self.forward_frames(&mut session, child, stdin);
                    }
                }
                SessionState::Events | SessionState::Closing => session.input.clear(),
            }
            self.sessions.insert(key, session);
            if let Some(Err(refusal)) = request.map(|request| self.handle_request(key, request)) {
                self.reply(key, &refusal, SessionState::Closing);
            }
        }
        let is_finished = |session: &Session| match session.state {
            _ if session.broken => true,
            SessionState::Closing => session.output.is_empty(),
            SessionState::AwaitingRequest
            | SessionState::Waiting
            | SessionState::Events
            | SessionState::Attach { .. } => session.ended,
            SessionState::Exec { .. } => false,
        };
        let leaving: Vec<u64> = self
            .sessions
            .iter()
            .filter(|(_, session)| is_finished(session))
            .map(|(key, _)| *key)
            .collect();
        for key in leaving {
            if let Some(Session { state: SessionState::Exec { child }, .. }) =
                self.sessions.remove(&key)
            {
                self.kill_exec(child);
            }
        }
    }

    /// Takes the session's request, if it is complete and can be served now.
    fn read_request(&self, session: &mut Session) -> Option<ShimRequest> {
        let Some(end) = session.input.iter().position(|byte| *byte == b'\n') else {
            session.broken |= session.input.len() > SHIM_REQUEST_MAX;
            return None;
        };
        match serde_json::from_slice(&session.input[..end]) {
            Ok(ShimRequest::Exec { .. }) if self.pending.len() >= RUNTIME_CALLS_MAX => None,
            Ok(request) => {
                session.input.drain(..=end);
                session.state = SessionState::Waiting;
                Some(request)
            }
            Err(error) => {
                session.send(&ShimReply::Failed(format!("invalid request: {error}")));
                session.state = SessionState::Closing;
                None
            }
        }
    }

    /// Serves the request of the session `key`. The caller sends a refusal.
    fn handle_request(&mut self, key: u64, request: ShimRequest) -> Result<(), ShimReply> {
        let state = match request {
            // The reply to these three follows when the runtime is ready.
            ShimRequest::Start { id } => return self.start(key, &id),
            ShimRequest::Exec { id, exec } => return self.exec(key, &id, &exec),
            ShimRequest::Update { id, limits } => return self.update(key, &id, limits),
            ShimRequest::Signal { id, signal } => {
                self.signal(&id, signal)?;
                SessionState::Closing
            }
            ShimRequest::Attach { id, stdin } => {
                self.running(&id)?;
                SessionState::Attach { container: id, stdin }
            }
            ShimRequest::Events => SessionState::Events,
            ShimRequest::Discard { id } => {
                self.discard(&id)?;
                SessionState::Closing
            }
            ShimRequest::End => {
                self.end();
                SessionState::Closing
            }
        };
        self.reply(key, &ShimReply::Done, state);
        Ok(())
    }

    /// Answers the session `key`, unless its client has disconnected.
    fn reply(&mut self, key: u64, reply: &ShimReply, next: SessionState) {
        if let Some(session) = self.sessions.get_mut(&key) {
            session.send(reply);
            session.state = next;
        }
    }

    fn child_of(&self, id: &str) -> Option<u64> {
        self.children.iter().find_map(|(key, child)| match &child.role {
            Role::Container(container) if container.record.id == id => Some(*key),
            _ => None,
        })
    }

    /// Passes the session's frames to the process.
    fn forward_frames(&mut self, session: &mut Session, key: u64, stdin: bool) {
        let Some(child) = self.children.get_mut(&key) else { return };
        let mut input_ended = session.ended;
        loop {
            match take_frame(&mut session.input) {
                Ok(Some((0, bytes))) if stdin => child.to_stdin.extend_from_slice(&bytes),
                Ok(Some((4, bytes))) => {
                    if let (true, Some(master)) = (child.streams.tty, &child.streams.stdout) {
                        console::resize(master, &bytes);
                    }
                }
                Ok(Some((255, _))) => input_ended = true,
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => {
                    session.broken = true;
                    break;
                }
            }
        }
        if stdin && input_ended {
            match &child.role {
                // As with containerd, the attach ends and the container's input stays open.
                Role::Container(container)
                    if !container.record.spec.stdin_once || child.streams.tty =>
                {
                    session.finish(0)
                }
                _ => child.close_stdin = true,
            }
        }
        self.write_stdin(key);
    }

    fn write_stdin(&mut self, key: u64) {
        let Some(child) = self.children.get_mut(&key) else { return };
        let pipe = if child.streams.tty { &child.streams.stdout } else { &child.streams.stdin };
        if pipe.is_none() {
            // Stdin is closed, so discard the input.
            child.to_stdin.clear();
        }
        if let (Some(pipe), false) = (pipe, child.to_stdin.is_empty()) {
            match nix::unistd::write(pipe, &child.to_stdin) {
                Ok(count) => {
                    child.to_stdin.drain(..count);
                }
                Err(Errno::EAGAIN | Errno::EINTR) => {}
                Err(_) => {
                    child.to_stdin.clear();
                    child.streams.stdin = None;
                }
            }
        }
        if child.close_stdin && child.to_stdin.is_empty() {
            child.streams.stdin = None;
        }
    }

    /// Reads once and returns the number of bytes; 0 if none are available.
    fn read_output(&mut self, key: u64, is_stderr: bool) -> usize {
        let Some(child) = self.children.get_mut(&key) else { return 0 };
        let pipe = if is_stderr { &mut child.streams.stderr } else { &mut child.streams.stdout };
        let mut buffer = [0; STREAM_FRAME_MAX / 4];
        let count = match pipe.as_ref().map(|pipe| nix::unistd::read(pipe, &mut buffer)) {
            None | Some(Err(Errno::EAGAIN | Errno::EINTR)) => return 0,
            // A terminal returns EIO when its other end is closed.
            Some(Ok(0) | Err(_)) => {
                *pipe = None;
                if let Role::Container(Container { log, .. }) = &mut child.role {
                    log.end(is_stderr).ignore_error("a full disk must not stop the container");
                }
                return 0;
            }
            Some(Ok(count)) => count,
        };
        let channel = if is_stderr { 2 } else { 1 };
        let bytes = &buffer[..count];
        match &mut child.role {
            Role::Container(Container { log, record, .. }) => {
                log.take(is_stderr, bytes).ignore_error("a full disk must not stop the container");
                for session in self.sessions.values_mut() {
                    if session.is_attached_to(&record.id) {
                        session.output.extend_from_slice(&frame(channel, bytes));
                        session.broken |= session.output.len() > ATTACH_PENDING_MAX;
                    }
                }
            }
            Role::Exec { session, .. } => {
                if let Some(session) = self.sessions.get_mut(session) {
                    session.output.extend_from_slice(&frame(channel, bytes));
                }
            }
        }
        count
    }

    /// Reads the remaining output of an exited process, up to the pipe's capacity, because its
    /// children could write forever.
    fn drain(&mut self, key: u64, is_stderr: bool) {
        let streams = self.children.get(&key).map(|child| &child.streams);
        let pipe = streams.and_then(|streams| {
            if is_stderr { streams.stderr.as_ref() } else { streams.stdout.as_ref() }
        });
        let holds =
            pipe.and_then(|pipe| nix::fcntl::fcntl(pipe, nix::fcntl::FcntlArg::F_GETPIPE_SZ).ok());
        // A terminal has no pipe size; its buffer is smaller than a default pipe's.
        let mut left = holds.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(64 * 1024);
        while left > 0 {
            match self.read_output(key, is_stderr) {
                0 => return,
                count => left = left.saturating_sub(count),
            }
        }
    }

    fn flush(&mut self) {
        for session in self.sessions.values_mut() {
            while !session.output.is_empty() {
                match session.stream.write(&session.output) {
                    Ok(count) => {
                        session.output.drain(..count);
                    }
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    Err(_) => {
                        session.broken = true;
                        session.output.clear();
                    }
                }
            }
        }
    }
}
