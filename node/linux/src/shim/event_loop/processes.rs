//! The lifecycle of containers and execs in the event loop: requests to the engine, their results,
//! and the exits of children.
use super::{Container, EventLoop, Pending, Purpose, Role, TrackedChild};
use crate::context::Context as _;
use crate::shim::child::{ChildProcess, Exit, reap_one, send_signal};
use crate::shim::connection::SessionState;
use crate::shim::engine::Outcome;
use crate::shim::log::LogWriter;
use crate::shim::oci;
use crate::shim::oci_engine::Progress;
use crate::shim::protocol::{
    self, CONTAINERS, ContainerRecord, START_FILE, STATE_FILE, ShimReply, StateRecord,
};
use model::revision::Millis;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc::SIGKILL;
use node::pod::resources::Limits;
use node::runtime::{ContainerExit, ExecSpec};
use rt::IgnoreError as _;
use std::path::PathBuf;

impl EventLoop {
    pub(super) fn start(&mut self, session: u64, id: &str) -> Result<(), ShimReply> {
        let dir = self.container_dir(id);
        if self.ending {
            return Err(ShimReply::State("the sandbox is stopping".into()));
        }
        let record: ContainerRecord = protocol::read_file(&dir.join(START_FILE))
            .map_err(|error| ShimReply::NotFound(format!("container {id}: {error}")))?;
        if dir.join(STATE_FILE).exists() || self.has_processes(id) {
            return Err(ShimReply::State(format!("container {id} was already started")));
        }

        let started = rt::wall();
        match LogWriter::open(&record.log, record.spec.log_file_bytes)
            .cannot_on("open", &record.log)
        {
            Ok(log) => {
                let outcome = self.engine.start(&dir, &record);
                let container = Container { record: Box::new(record), log, started };
                self.proceed(id, Purpose::Start { session, container }, outcome);
            }
            Err(error) => self.fail_start(id, session, started, error.to_string()),
        }
        Ok(())
    }

    pub(super) fn exec(
        &mut self,
        session: u64,
        id: &str,
        exec: &ExecSpec,
    ) -> Result<(), ShimReply> {
        let (container, _) = self.running(id)?;
        let outcome = self.engine.exec(&self.container_dir(id), &container.record, exec);
        let awaits_output = exec.awaits_output && !exec.tty;
        self.proceed(id, Purpose::Exec { session, awaits_output }, outcome);
        Ok(())
    }

    pub(super) fn update(
        &mut self,
        session: u64,
        id: &str,
        limits: Limits,
    ) -> Result<(), ShimReply> {
        self.running(id)?;
        let outcome = self.engine.update(id, limits);
        self.proceed(id, Purpose::Update { session }, outcome);
        Ok(())
    }

    pub(super) fn signal(&mut self, id: &str, signal: i32) -> Result<(), ShimReply> {
        let outcome = self.engine.signal(id, self.running(id)?.1, signal);
        self.proceed(id, Purpose::Signal { signal }, outcome);
        Ok(())
    }

    /// Unmounts the container's root before the container is removed.
    pub(super) fn discard(&self, id: &str) -> Result<(), ShimReply> {
        if self.has_processes(id) {
            return Err(ShimReply::State(format!("container {id} is still running")));
        }
        if self.engine.oci().is_some() {
            oci::discard(&self.container_dir(id));
        }
        Ok(())
    }

    /// Kills all processes. The loop ends when their exits are recorded.
    pub(super) fn end(&mut self) {
        self.ending = true;
        for child in self.children.values().filter(|child| child.exit.is_none()) {
            self.engine.kill(&child.streams);
        }
        for (pid, pending) in &self.pending {
            if !matches!(pending.purpose, Purpose::Delete { .. }) {
                send_signal(*pid, SIGKILL);
            }
        }
    }

    /// Kills the exec `child`, whose client has disconnected.
    pub(super) fn kill_exec(&mut self, child: u64) {
        if let Some(TrackedChild {
            role: Role::Exec { container, .. }, streams, exit: None, ..
        }) = self.children.get(&child)
        {
            let outcome = self.engine.kill_exec(container, streams);
            self.proceed(&container.clone(), Purpose::KillExec, outcome);
        }
    }

    pub(super) fn running(&self, id: &str) -> Result<(&Container, &ChildProcess), ShimReply> {
        match self.child_of(id).and_then(|key| self.children.get(&key)) {
            Some(TrackedChild { role: Role::Container(container), streams, .. }) => {
                Ok((container, streams))
            }
            _ => Err(ShimReply::State(format!("container {id} is not running"))),
        }
    }

    /// Reaps exited children, and continues the work that has waited for them.
    pub(super) fn reap(&mut self) {
        while let Some((pid, exit)) = reap_one() {
            if let Some(Pending { operation, id, purpose }) = self.pending.remove(&pid) {
                let engine = self.engine.oci().expect("only the OCI engine has operations");
                let outcome = engine.advance(*operation, exit);
                self.proceed(&id, purpose, outcome);
            } else if self.engine.oci().is_some_and(|engine| engine.gvisor_pid == Some(pid)) {
                self.end();
            } else {
                self.finish(pid, exit);
            }
        }
        if self.pending.is_empty() {
            self.early_exits.clear();
        }
        for pending in self.pending.values() {
            pending.operation.call.enforce_deadline();
        }
    }

    fn container_dir(&self, id: &str) -> PathBuf {
        self.dir.join(CONTAINERS).join(id)
    }

    fn has_processes(&self, id: &str) -> bool {
        let starts_or_ends = |pending: &Pending| {
            pending.id == id
                && matches!(pending.purpose, Purpose::Start { .. } | Purpose::Delete { .. })
        };
        self.child_of(id).is_some() || self.pending.values().any(starts_or_ends)
    }

    /// Handles the outcome of a request to the engine that concerns the container `id`.
    fn proceed(&mut self, id: &str, purpose: Purpose, outcome: Outcome) {
        match (purpose, outcome) {
            (purpose, Ok(Progress::Running(operation))) => {
                self.pending
                    .insert(operation.call.pid, Pending { operation, id: id.into(), purpose });
            }
            (Purpose::Start { session, container }, Ok(Progress::Started(child))) => {
                self.container_started(session, container, child);
            }
            (Purpose::Start { session, container }, Err(error)) => {
                self.fail_start(id, session, container.started, error.to_string());
            }
            (Purpose::Exec { session, awaits_output }, Ok(Progress::Started(child))) => {
                self.exec_started(id, session, awaits_output, child);
            }
            (Purpose::Exec { session, .. } | Purpose::Update { session }, Err(error)) => {
                // The runtime fails if the container has exited meanwhile.
                let reply = self.running(id).err().unwrap_or(ShimReply::Failed(error.to_string()));
                self.reply(session, &reply, SessionState::Closing);
            }
            (Purpose::Update { session }, Ok(_)) => {
                self.reply(session, &ShimReply::Done, SessionState::Closing);
            }
            (Purpose::Signal { signal }, Err(error)) => {
                if let Ok((_, child)) = self.running(id) {
                    eprintln!("cannot send signal {signal} to container {id}: {error}");
                    if signal == SIGKILL {
                        self.engine.kill(child);
                    }
                }
            }
            // An exec that cannot be killed has exited.
            (Purpose::Signal { .. } | Purpose::KillExec, _) => {}
            (Purpose::Delete { session, started, end }, outcome) => {
                if let Err(error) = outcome {
                    eprintln!("cannot delete container {id}; killing its cgroup: {error}");
                }
                self.record_exit(id, session, started, end);
            }
            (Purpose::Start { .. } | Purpose::Exec { .. }, Ok(Progress::Done)) => {
                unreachable!("a start ends with a process")
            }
        }
    }

    fn container_started(&mut self, session: u64, container: Container, child: ChildProcess) {
        let id = container.record.id.clone();
        let pid = child.pid;
        let ticks = protocol::start_ticks(pid);
        let state = StateRecord { pid, ticks, started: container.started, end: None };
        let reply = match protocol::write_file(&self.container_dir(&id).join(STATE_FILE), &state) {
            Ok(()) => ShimReply::Done,
            Err(error) => ShimReply::Failed(format!("cannot save the container's state: {error}")),
        };
        self.reply(session, &reply, SessionState::Closing);
        self.notify_change(&id);
        self.adopt(Role::Container(container), child);
    }

    fn exec_started(&mut self, id: &str, session: u64, awaits_output: bool, child: ChildProcess) {
        let key = self.next;
        self.reply(session, &ShimReply::Done, SessionState::Exec { child: key });
        self.adopt(Role::Exec { session, container: id.into(), awaits_output }, child);
        if !self.sessions.contains_key(&session) {
            self.kill_exec(key);
        }
    }

    fn fail_start(&mut self, id: &str, session: u64, started: Millis, message: String) {
        let reason = "StartError".into();
        let end = ContainerExit { code: 128, signal: 0, reason, message, finished: started };
        let outcome = self.engine.delete(id);
        self.proceed(id, Purpose::Delete { session: Some(session), started, end }, outcome);
    }

    /// Tracks a new child under the key `self.next`.
    fn adopt(&mut self, role: Role, streams: ChildProcess) {
        for pipe in [&streams.stdin, &streams.stdout, &streams.stderr].into_iter().flatten() {
            fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))
                .ignore_error("an open descriptor accepts this flag");
        }
        let pid = streams.pid;
        let early_exit = self.early_exits.remove(&pid);
        if self.ending && early_exit.is_none() {
            self.engine.kill(&streams);
        }

        let child =
            TrackedChild { role, streams, to_stdin: Vec::new(), close_stdin: false, exit: None };
        self.children.insert(self.next, child);
        self.next += 1;
        if let Some(exit) = early_exit {
            self.finish(pid, exit);
        }
    }

    /// Handles the exit of a container's first process, of an exec or of an orphan.
    fn finish(&mut self, pid: i32, exit: Exit) {
        let mut running = self.children.iter_mut().filter(|(_, child)| child.exit.is_none());
        let Some((&key, child)) = running.find(|(_, child)| child.streams.pid == pid) else {
            self.early_exits.insert(pid, exit);
            return;
        };
        if matches!(child.role, Role::Exec { awaits_output: true, .. }) {
            child.exit = Some(exit);
            return;
        }
        if matches!(child.role, Role::Container(_)) && self.engine.oci().is_none() {
            // Kill the remaining processes, as a PID namespace would.
            self.engine.kill(&child.streams);
        }
        self.release(key, exit);
    }

    /// Ends each exec that has exited, once its output is closed or nobody waits for it.
    pub(super) fn finish_exited_execs(&mut self) {
        let mut finished = Vec::new();
        for (key, child) in &self.children {
            let (Some(exit), Role::Exec { session, .. }) = (child.exit, &child.role) else {
                continue;
            };
            let is_closed = child.streams.stdout.is_none() && child.streams.stderr.is_none();
            if is_closed || self.ending || !self.sessions.contains_key(session) {
                finished.push((*key, exit));
            }
        }
        for (key, exit) in finished {
            self.release(key, exit);
        }
    }

    /// Passes on the last output and the exit of a child, and stops tracking it.
    fn release(&mut self, key: u64, exit: Exit) {
        self.drain(key, false);
        self.drain(key, true);

        match self.children.remove(&key).map(|child| child.role) {
            Some(Role::Container(container)) => self.container_exited(container, exit),
            Some(Role::Exec { session, .. }) => {
                if let Some(session) = self.sessions.get_mut(&session) {
                    session.finish(exit.code);
                }
            }
            None => {}
        }
    }

    fn container_exited(&mut self, container: Container, exit: Exit) {
        let Container { record, mut log, started } = container;
        log.end(false).ignore_error("a full disk must not hide the exit");
        log.end(true).ignore_error("a full disk must not hide the exit");

        let id = &record.id;
        let engine = self.engine.oci();
        let Exit { code, signal } =
            engine.map_or(exit, |engine| engine.container_exit(&self.container_dir(id), exit));
        let reason = match code {
            _ if engine.is_some_and(|engine| engine.oom_killed(id)) => "OOMKilled",
            0 => "Completed",
            _ => "Error",
        };
        let reason = reason.into();
        let message = String::new();
        let end = ContainerExit { code, signal, reason, message, finished: rt::wall() };
        let outcome = self.engine.delete(id);
        self.proceed(id, Purpose::Delete { session: None, started, end }, outcome);
    }

    fn record_exit(&mut self, id: &str, session: Option<u64>, started: Millis, end: ContainerExit) {
        if let Some(engine) = self.engine.oci() {
            engine.reclaim(id);
        }
        if let Some(session) = session {
            self.reply(session, &ShimReply::Failed(end.message.clone()), SessionState::Closing);
        }
        for session in self.sessions.values_mut().filter(|session| session.is_attached_to(id)) {
            session.finish(end.code);
        }

        let state = StateRecord { started, end: Some(end), ..StateRecord::default() };
        if let Err(error) = protocol::write_file(&self.container_dir(id).join(STATE_FILE), &state) {
            // The agent would wait for this exit for ever. It does notice the end of the shim.
            eprintln!("cannot save the exit of container {id}; ending the sandbox: {error}");
            self.end();
        }
        self.notify_change(id);
    }

    fn notify_change(&mut self, id: &str) {
        for session in self.sessions.values_mut() {
            if matches!(session.state, SessionState::Events) {
                session.send(&id);
            }
        }
    }
}
