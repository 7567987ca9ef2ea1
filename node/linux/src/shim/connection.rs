//! The state and buffers of one connection to the shim. The event loop does its I/O.
use super::protocol::{SandboxRecord, ShimReply, frame};
use crate::context::Context as _;
use crate::limits::FORWARD_CONNECT_WAIT;
use messages::ExecExit;
use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, connect, socket};
use node::system_error::SystemError;
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream};
use std::os::fd::AsRawFd as _;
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
    /// A port-forward is connecting; the reply is sent afterwards.
    Connecting {
        peer: TcpStream,
        port: u16,
        until: rt::Instant,
    },
    Forward {
        peer: TcpStream,
        to_peer: Vec<u8>,
        peer_ended: bool,
        shutdown_sent: bool,
    },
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

    /// Starts connecting to a port of the pod without blocking the shim's only thread.
    pub(super) fn connect(
        &mut self,
        sandbox: &SandboxRecord,
        port: u16,
    ) -> Result<(), SystemError> {
        let operation = format!("connect to port {port} in the pod");
        let address = if sandbox.is_gvisor() {
            // The shim is in the host's network, and only gVisor has the pod's loopback interface.
            let ip = sandbox.ips.first().and_then(|ip| ip.parse().ok());
            ip.ok_or(Errno::EADDRNOTAVAIL).cannot(&operation)?
        } else {
            Ipv4Addr::LOCALHOST
        };
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let peer = socket(AddressFamily::Inet, SockType::Stream, flags, None).cannot(&operation)?;
        match connect(peer.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(address, port))) {
            Err(Errno::EINPROGRESS) => {}
            result => result.cannot(&operation)?,
        }
        let until = rt::now().after(FORWARD_CONNECT_WAIT);
        self.state = SessionState::Connecting { peer: peer.into(), port, until };
        Ok(())
    }

    /// Replies with the result of `connect`.
    pub(super) fn connected(&mut self) {
        match std::mem::replace(&mut self.state, SessionState::Closing) {
            SessionState::Connecting { peer, port, .. } => match peer.take_error() {
                Ok(None) => {
                    self.state = SessionState::Forward {
                        peer,
                        to_peer: Vec::new(),
                        peer_ended: false,
                        shutdown_sent: false,
                    };
                    self.send(&ShimReply::Done);
                }
                Ok(Some(error)) | Err(error) => {
                    self.send(&ShimReply::Failed(format!(
                        "cannot connect to port {port} in the pod: {error}"
                    )));
                }
            },
            other => self.state = other,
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
