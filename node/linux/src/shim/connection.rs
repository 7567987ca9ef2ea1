//! The state and buffers of one connection to the shim. The event loop does its I/O.
use super::protocol::frame;
use messages::ExecExit;
use std::os::unix::net::UnixStream;

pub(super) enum SessionState {
    AwaitingRequest,
    /// The reply waits for the runtime.
    Waiting,
    Exec {
        child: u64,
    },
    Attach {
        container: String,
        stdin: bool,
    },
    Events,
    /// Closes when the output is flushed.
    Closing,
}

pub(super) struct Session {
    pub(super) stream: UnixStream,
    pub(super) state: SessionState,
    pub(super) input: Vec<u8>,
    pub(super) output: Vec<u8>,
    /// The client has closed its sending side.
    pub(super) ended: bool,
    pub(super) broken: bool,
}

impl Session {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self {
            stream,
            state: SessionState::AwaitingRequest,
            input: Vec::new(),
            output: Vec::new(),
            ended: false,
            broken: false,
        }
    }

    pub(super) fn is_attached_to(&self, id: &str) -> bool {
        matches!(&self.state, SessionState::Attach { container, .. } if container == id)
    }

    /// Ends an exec or an attach with an exit code.
    pub(super) fn finish(&mut self, code: i32) {
        let exit = serde_json::to_vec(&ExecExit(Ok(code))).expect("an exit code is valid JSON");
        self.output.extend_from_slice(&frame(3, &exit));
        self.state = SessionState::Closing;
    }

    pub(super) fn send<T: serde::Serialize>(&mut self, value: &T) {
        if let Ok(mut line) = serde_json::to_vec(value) {
            line.push(b'\n');
            self.output.extend_from_slice(&line);
        }
    }
}
