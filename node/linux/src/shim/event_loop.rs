//! The shim's event loop: polls all pipes, sockets and processes of the pod, and copies bytes
//! between them.
use super::child::ChildProcess;
use super::connection::{Session, SessionState};
use super::console;
use super::engine;
use super::error::ShimError;
use super::log::LogWriter;
use super::protocol::{
    self, CONTAINER_FILE, CONTAINERS, ContainerRecord, Engine, STATE_FILE, SandboxRecord,
    ShimReply, ShimRequest, StateRecord, frame, take_frame,
};
use crate::context::Context as _;
use crate::limits::SHIM_REQUEST_MAX;
use link::message::ExecExit;
use model::revision::Millis;
use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use node::limits::STREAM_FRAME_MAX;
use node::runtime::ContainerExit;
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::time::Duration;

/// Bytes buffered for a slow reader before backpressure applies.
const PENDING_MAX: usize = 256 * 1024;
/// An attached client that is this far behind is disconnected, so that it never blocks the
/// container.
const ATTACH_PENDING_MAX: usize = 4 * 1024 * 1024;
/// Orphans are reaped at least this often.
const TICK: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Token {
    Listener,
    Session(u64),
    Peer(u64),
    Stdin(u64),
    Output(u64, bool),
    Exit,
}

enum Role {
    Container { record: Box<ContainerRecord>, dir: PathBuf, log: LogWriter, started: Millis },
    Exec { session: u64 },
}

struct TrackedChild {
    role: Role,
    streams: ChildProcess,
    pidfd: Option<OwnedFd>,
    to_stdin: Vec<u8>,
    close_stdin: bool,
}

pub(super) struct EventLoop {
    dir: PathBuf,
    record: SandboxRecord,
    listener: UnixListener,
    sessions: BTreeMap<u64, Session>,
    children: BTreeMap<u64, TrackedChild>,
    next: u64,
    ending: bool,
}

impl EventLoop {
    pub(super) fn new(dir: PathBuf, record: SandboxRecord, listener: UnixListener) -> Self {
        Self {
            dir,
            record,
            listener,
            sessions: BTreeMap::new(),
            children: BTreeMap::new(),
            next: 1,
            ending: false,
        }
    }

    /// Runs until the sandbox is stopped.
    pub(super) fn run(mut self) -> Result<(), ShimError> {
        loop {
            for (token, flags) in self.wait()? {
                self.handle_event(token, flags);
            }
            self.reap();
            self.process_sessions();
            self.flush();
            if self.ending
                && self.children.is_empty()
                && self.sessions.values().all(|session| session.output.is_empty())
            {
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
            if !flags.is_empty() {
                tokens.push(Token::Session(*key));
                fds.push(PollFd::new(session.stream.as_fd(), flags));
            }
            if let SessionState::Connecting { peer, .. } = &session.state {
                tokens.push(Token::Peer(*key));
                fds.push(PollFd::new(peer.as_fd(), PollFlags::POLLOUT));
            }
            if let SessionState::Forward { peer, to_peer, peer_ended, .. } = &session.state {
                let mut flags = PollFlags::empty();
                flags.set(PollFlags::POLLIN, !peer_ended && session.output.len() < PENDING_MAX);
                flags.set(PollFlags::POLLOUT, !to_peer.is_empty());
                if !flags.is_empty() {
                    tokens.push(Token::Peer(*key));
                    fds.push(PollFd::new(peer.as_fd(), flags));
                }
            }
        }
        for (key, child) in &self.children {
            if let (Some(stdin), false) = (&child.streams.stdin, child.to_stdin.is_empty()) {
                tokens.push(Token::Stdin(*key));
                fds.push(PollFd::new(stdin.as_fd(), PollFlags::POLLOUT));
            }
            let slow = matches!(
                child.role,
                Role::Exec { session } if self.sessions.get(&session).is_some_and(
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
            if let Some(pidfd) = &child.pidfd {
                tokens.push(Token::Exit);
                fds.push(PollFd::new(pidfd.as_fd(), PollFlags::POLLIN));
            }
        }
        match poll(&mut fds, PollTimeout::try_from(TICK).unwrap_or(PollTimeout::MAX)) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(ShimError::Poll(error)),
        }
        let ready = tokens.into_iter().zip(&fds).filter_map(|(token, fd)| {
            Some((token, fd.revents()?)).filter(|(_, flags)| !flags.is_empty())
        });
        Ok(ready.collect())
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
            SessionState::Connecting { .. } => session.input.len() < PENDING_MAX,
            SessionState::Forward { to_peer, .. } => to_peer.len() < PENDING_MAX,
            _ => true,
        }
    }

    fn handle_event(&mut self, token: Token, flags: PollFlags) {
        match token {
            Token::Listener => self.accept(),
            Token::Session(key) => self.read_session(key, flags),
            Token::Peer(key) => self.handle_peer(key),
            Token::Stdin(key) => self.write_stdin(key),
            Token::Output(key, is_stderr) => {
                if flags.contains(PollFlags::POLLOUT) {
                    self.write_stdin(key);
                }
                self.read_output(key, is_stderr);
            }
            Token::Exit => {}
        }
    }

    fn accept(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            if stream.set_nonblocking(true).is_ok() {
                self.sessions.insert(self.next, Session::new(stream));
                self.next += 1;
            }
        }
    }

    fn read_session(&mut self, key: u64, flags: PollFlags) {
        let Some(session) = self.sessions.get_mut(&key) else { return };
        if flags.intersects(PollFlags::POLLERR) {
            session.broken = true;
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
            match &mut session.state {
                SessionState::AwaitingRequest => self.read_request(key, &mut session),
                SessionState::Exec { child } => {
                    let child = *child;
                    self.forward_frames(&mut session, child, true);
                }
                SessionState::Attach { container, stdin } => {
                    let (container, stdin) = (container.clone(), *stdin);
                    if let Some(child) = self.child_of(&container) {
                        self.forward_frames(&mut session, child, stdin);
                    }
                }
                SessionState::Forward { to_peer, peer_ended, .. } => {
                    to_peer.append(&mut session.input);
                    if *peer_ended && session.output.is_empty() {
                        session.state = SessionState::Closing;
                    }
                }
                SessionState::Connecting { until, port, .. } => {
                    if rt::now() >= *until {
                        let reply = ShimReply::Failed(format!(
                            "cannot connect to port {port} in the pod: timed out"
                        ));
                        session.state = SessionState::Closing;
                        session.send(&reply);
                    }
                }
                SessionState::Events | SessionState::Closing => session.input.clear(),
            }
            self.sessions.insert(key, session);
        }
        let is_finished = |session: &Session| match session.state {
            _ if session.broken => true,
            SessionState::Closing => session.output.is_empty(),
            SessionState::AwaitingRequest
            | SessionState::Events
            | SessionState::Attach { .. }
            | SessionState::Connecting { .. } => session.ended,
            SessionState::Exec { .. } | SessionState::Forward { .. } => false,
        };
        let leaving: Vec<u64> = self
            .sessions
            .iter()
            .filter(|(_, session)| is_finished(session))
            .map(|(key, _)| *key)
            .collect();
        for key in leaving {
            self.sessions.remove(&key);
            // Kill an exec whose client has disconnected.
            for child in self
                .children
                .values()
                .filter(|child| matches!(child.role, Role::Exec { session } if session == key))
            {
                let _ = nix::sys::signal::kill(
                    Pid::from_raw(child.streams.pid),
                    nix::sys::signal::Signal::SIGKILL,
                );
            }
        }
    }

    fn read_request(&mut self, key: u64, session: &mut Session) {
        let Some(end) = session.input.iter().position(|byte| *byte == b'\n') else {
            session.broken |= session.input.len() > SHIM_REQUEST_MAX;
            return;
        };
        let rest = session.input.split_off(end + 1);
        let line = std::mem::replace(&mut session.input, rest);
        let reply = match serde_json::from_slice(&line) {
            Ok(ShimRequest::Forward { port }) => match session.connect(port) {
                // The reply is sent when the connection attempt completes.
                Ok(()) => return,
                Err(error) => ShimReply::Failed(error.to_string()),
            },
            Ok(request) => self.handle_request(key, session, request),
            Err(error) => ShimReply::Failed(format!("invalid request: {error}")),
        };
        session.send(&reply);
        let stays = matches!(
            session.state,
            SessionState::Exec { .. } | SessionState::Attach { .. } | SessionState::Events
        );
        if !stays && reply != ShimReply::Done {
            session.state = SessionState::Closing;
        }
    }

    fn handle_request(
        &mut self,
        key: u64,
        session: &mut Session,
        request: ShimRequest,
    ) -> ShimReply {
        match request {
            ShimRequest::Start { id } => self.start(&id),
            ShimRequest::Signal { id, signal } => self.signal(&id, signal),
            ShimRequest::Exec { id, exec } => {
                let Some((record, dir)) = self.running(&id) else {
                    return ShimReply::State(format!("container {id} is not running"));
                };
                match engine::exec(self.record.engine, &dir, &record, &exec) {
                    Ok(streams) => {
                        let child = self.adopt(Role::Exec { session: key }, streams);
                        session.state = SessionState::Exec { child };
                        ShimReply::Done
                    }
                    Err(error) => ShimReply::Failed(error.to_string()),
                }
            }
            ShimRequest::Attach { id, stdin } => {
                if self.running(&id).is_none() {
                    return ShimReply::State(format!("container {id} is not running"));
                }
                session.state = SessionState::Attach { container: id, stdin };
                ShimReply::Done
            }
            ShimRequest::Forward { port } => ShimReply::Failed(format!(
                "internal error: the request to forward port {port} was not handled"
            )),
            ShimRequest::Events => {
                session.state = SessionState::Events;
                ShimReply::Done
            }
            ShimRequest::Discard { id } => {
                if self.running(&id).is_some() {
                    return ShimReply::State(format!("container {id} is still running"));
                }
                engine::discard(self.record.engine, &self.container_dir(&id));
                ShimReply::Done
            }
            ShimRequest::End => {
                self.ending = true;
                for child in self.children.values() {
                    send_signal(child.streams.pid, libc::SIGKILL, self.record.engine);
                }
                ShimReply::Done
            }
        }
    }

    fn container_dir(&self, id: &str) -> PathBuf {
        self.dir.join(CONTAINERS).join(id)
    }

    fn child_of(&self, container: &str) -> Option<u64> {
        self.children
            .iter()
            .find(|(_, child)| {
                matches!(
                    &child.role,
                    Role::Container { record, .. } if record.id == container
                )
            })
            .map(|(key, _)| *key)
    }

    fn running(&self, id: &str) -> Option<(ContainerRecord, PathBuf)> {
        match &self.children.get(&self.child_of(id)?)?.role {
            Role::Container { record, dir, .. } => Some(((**record).clone(), dir.clone())),
            Role::Exec { .. } => None,
        }
    }

    fn start(&mut self, id: &str) -> ShimReply {
        let dir = self.container_dir(id);
        if self.ending {
            return ShimReply::State("the sandbox is stopping".into());
        }
        let record: ContainerRecord = match protocol::read_file(&dir.join(CONTAINER_FILE)) {
            Ok(record) => record,
            Err(error) => return ShimReply::NotFound(format!("container {id}: {error}")),
        };
        if dir.join(STATE_FILE).exists() {
            return ShimReply::State(format!("container {id} was already started"));
        }
        let started = rt::wall();
        let streams = LogWriter::open(&record.log)
            .cannot("open the container's log")
            .map_err(ShimError::from)
            .and_then(|log| {
                engine::start(self.record.engine, &dir, &record).map(|streams| (log, streams))
            });
        match streams {
            Ok((log, streams)) => {
                let state = StateRecord {
                    pid: streams.pid,
                    ticks: protocol::start_ticks(streams.pid),
                    started,
                    end: None,
                };
                let written = protocol::write_file(&dir.join(STATE_FILE), &state);
                self.adopt(
                    Role::Container { record: Box::new(record), dir, log, started },
                    streams,
                );
                self.notify_change(id);
                written.map_or_else(
                    |error| {
                        ShimReply::Failed(format!("cannot save the container's state: {error}"))
                    },
                    |()| ShimReply::Done,
                )
            }
            Err(error) => {
                engine::clean_up(self.record.engine, &dir, &record);
                let end = ContainerExit {
                    code: 128,
                    signal: 0,
                    reason: "StartError".into(),
                    message: error.to_string(),
                    finished: started,
                };
                let _ = protocol::write_file(
                    &dir.join(STATE_FILE),
                    &StateRecord { started, end: Some(end), ..StateRecord::default() },
                );
                self.notify_change(id);
                ShimReply::Failed(error.to_string())
            }
        }
    }

    fn signal(&self, id: &str, signal: i32) -> ShimReply {
        match self.child_of(id).and_then(|key| self.children.get(&key)) {
            Some(child) => {
                send_signal(child.streams.pid, signal, self.record.engine);
                ShimReply::Done
            }
            None => ShimReply::State(format!("container {id} is not running")),
        }
    }

    fn adopt(&mut self, role: Role, streams: ChildProcess) -> u64 {
        for pipe in [&streams.stdin, &streams.stdout, &streams.stderr].into_iter().flatten() {
            let _ = nix::fcntl::fcntl(
                pipe,
                nix::fcntl::FcntlArg::F_SETFL(nix::fcntl::OFlag::O_NONBLOCK),
            );
        }
        let pidfd = open_pidfd(streams.pid);
        self.children.insert(
            self.next,
            TrackedChild { role, streams, pidfd, to_stdin: Vec::new(), close_stdin: false },
        );
        self.next += 1;
        self.next - 1
    }

    /// Passes the session's frames to the process.
    fn forward_frames(&mut self, session: &mut Session, key: u64, stdin: bool) {
        let Some(child) = self.children.get_mut(&key) else { return };
        loop {
            match take_frame(&mut session.input) {
                Ok(Some((0, bytes))) if stdin => child.to_stdin.extend_from_slice(&bytes),
                Ok(Some((4, bytes))) => {
                    if let (true, Some(master)) = (child.streams.tty, &child.streams.stdout) {
                        console::resize(master, &bytes);
                    }
                }
                Ok(Some((255, _))) if stdin => {
                    child.close_stdin |=
                        matches!(child.role, Role::Exec { .. }) || stdin_once(child)
                }
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => {
                    session.broken = true;
                    break;
                }
            }
        }
        child.close_stdin |= session.ended
            && stdin
            && (matches!(child.role, Role::Exec { .. }) || stdin_once(child));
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
                Ok(count) => _ = child.to_stdin.drain(..count),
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
                if let Role::Container { log, .. } = &mut child.role {
                    let _ = log.end(is_stderr);
                }
                return 0;
            }
            Some(Ok(count)) => count,
        };
        let channel = if is_stderr { 2 } else { 1 };
        let bytes = &buffer[..count];
        match &mut child.role {
            Role::Container { log, record, .. } => {
                // Drop output that cannot be written: a full disk must not stop the container.
                let _ = log.take(is_stderr, bytes);
                for session in self.sessions.values_mut() {
                    if matches!(
                        &session.state,
                        SessionState::Attach { container, .. } if *container == record.id
                    ) {
                        session.output.extend_from_slice(&frame(channel, bytes));
                        session.broken |= session.output.len() > ATTACH_PENDING_MAX;
                    }
                }
            }
            Role::Exec { session } => {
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

    fn handle_peer(&mut self, key: u64) {
        let Some(session) = self.sessions.get_mut(&key) else { return };
        session.connected();
        let SessionState::Forward { peer, to_peer, peer_ended, .. } = &mut session.state else {
            return;
        };
        let mut buffer = [0; 16 * 1024];
        match peer.read(&mut buffer) {
            Ok(0) => *peer_ended = true,
            Ok(count) => session.output.extend_from_slice(&buffer[..count]),
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(_) => *peer_ended = true,
        }
        match peer.write(to_peer) {
            Ok(count) => _ = to_peer.drain(..count),
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(_) => session.broken = true,
        }
    }

    /// Reaps exited children and records their exit.
    fn reap(&mut self) {
        loop {
            let (pid, code, signal) = match waitpid(None::<Pid>, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::Exited(pid, code)) => (pid, code, 0),
                Ok(WaitStatus::Signaled(pid, signal, _)) => {
                    (pid, 128 + signal as i32, signal as i32)
                }
                Ok(WaitStatus::StillAlive) | Err(_) => return,
                Ok(_) => continue,
            };
            let Some(key) = self
                .children
                .iter()
                .find(|(_, child)| child.streams.pid == pid.as_raw())
                .map(|(key, _)| *key)
            else {
                continue;
            };
            if matches!(
                self.children.get(&key),
                Some(TrackedChild { role: Role::Container { .. }, .. })
            ) && self.record.engine == Engine::Process
            {
                // Kill the remaining processes, as a PID namespace would.
                let _ = nix::sys::signal::killpg(pid, nix::sys::signal::Signal::SIGKILL);
            }
            self.drain(key, false);
            self.drain(key, true);
            if let Some(child) = self.children.remove(&key) {
                self.finish(child, code, signal);
            }
        }
    }

    fn finish(&mut self, child: TrackedChild, code: i32, signal: i32) {
        match child.role {
            Role::Exec { session } => {
                if let Some(session) = self.sessions.get_mut(&session) {
                    let exit = serde_json::to_vec(&ExecExit(Ok(code))).unwrap_or_default();
                    session.output.extend_from_slice(&frame(3, &exit));
                    session.state = SessionState::Closing;
                }
            }
            Role::Container { record, dir, mut log, started } => {
                let _ = log.end(false);
                let _ = log.end(true);
                let oom_killed = engine::clean_up(self.record.engine, &dir, &record);
                let reason = if oom_killed {
                    "OOMKilled"
                } else if code == 0 {
                    "Completed"
                } else {
                    "Error"
                };
                let end = ContainerExit {
                    code,
                    signal,
                    reason: reason.into(),
                    message: String::new(),
                    finished: rt::wall(),
                };
                let _ = protocol::write_file(
                    &dir.join(STATE_FILE),
                    &StateRecord { started, end: Some(end), ..StateRecord::default() },
                );
                let exit = serde_json::to_vec(&ExecExit(Ok(code))).unwrap_or_default();
                for session in self.sessions.values_mut() {
                    if matches!(
                        &session.state,
                        SessionState::Attach { container, .. } if *container == record.id
                    ) {
                        session.output.extend_from_slice(&frame(3, &exit));
                        session.state = SessionState::Closing;
                    }
                }
                self.notify_change(&record.id);
            }
        }
    }

    fn notify_change(&mut self, id: &str) {
        for session in self
            .sessions
            .values_mut()
            .filter(|session| matches!(session.state, SessionState::Events))
        {
            session.send(&id);
        }
    }

    fn flush(&mut self) {
        for session in self.sessions.values_mut() {
            while !session.output.is_empty() {
                match session.stream.write(&session.output) {
                    Ok(count) => _ = session.output.drain(..count),
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    Err(_) => {
                        session.broken = true;
                        session.output.clear();
                    }
                }
            }
            let ended = session.ended;
            if let SessionState::Forward { peer, to_peer, shutdown_sent, .. } = &mut session.state {
                if !to_peer.is_empty() {
                    if let Ok(count) = peer.write(to_peer) {
                        to_peer.drain(..count);
                    }
                } else if ended && !*shutdown_sent {
                    *shutdown_sent = true;
                    let _ = peer.shutdown(std::net::Shutdown::Write);
                }
            }
        }
    }
}

fn stdin_once(child: &TrackedChild) -> bool {
    matches!(&child.role, Role::Container { record, .. } if record.spec.stdin_once)
}

/// Opens a pidfd, which becomes readable when the process exits. Without one, the next tick detects
/// the exit.
fn open_pidfd(pid: i32) -> Option<OwnedFd> {
    // SAFETY: pidfd_open takes a pid and flags and returns a new descriptor or -1.
    let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    // SAFETY: the descriptor is new and has no other owner.
    i32::try_from(fd).ok().filter(|fd| *fd >= 0).map(|fd| unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Signals a container's first process. The process engine has no PID namespace, so it signals the
/// process group.
fn send_signal(pid: i32, signal: i32, engine: Engine) {
    let target = if engine == Engine::Process { -pid } else { pid };
    // SAFETY: kill(2) takes only integers. `nix` does not support real-time signals.
    unsafe { libc::kill(target, signal) };
}
