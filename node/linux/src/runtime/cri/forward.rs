//! Port-forward for a CRI runtime: connections that are opened in the pod's network namespace. The
//! runtime's streaming server would report a closed port only after the connection is accepted.
use crate::context::{Context as _, IntoIoError as _};
use crate::limits::FORWARD_CONNECT_WAIT;
use nix::sched::{CloneFlags, setns};
use node::runtime::{BoxDuplex, RuntimeError};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use tokio::sync::oneshot;

/// Connects from the network namespace of process `pid`, on a thread that is never reused.
pub(super) async fn open(pid: Option<u64>, port: u16) -> Result<BoxDuplex, RuntimeError> {
    let (send, receive) = oneshot::channel();
    rt::spawn_thread("cri-forward", async move {
        // The caller may have been cancelled.
        let _ = send.send(connect(pid, port));
    });
    let connected = receive.await.unwrap_or_else(|_| {
        Err(io::Error::other("the thread in the pod's network namespace died"))
    });
    let stream = connected.and_then(tokio::net::TcpStream::from_std);
    Ok(Box::new(stream.cannot(format_args!("connect to port {port} in the pod"))?))
}

fn connect(pid: Option<u64>, port: u16) -> io::Result<TcpStream> {
    if let Some(pid) = pid {
        let file = std::fs::File::open(format!("/proc/{pid}/ns/net"))?;
        setns(file, CloneFlags::CLONE_NEWNET).map_err(|error| error.into_io())?;
    }
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let stream = TcpStream::connect_timeout(&address, FORWARD_CONNECT_WAIT)?;
    stream.set_nonblocking(true)?;
    Ok(stream)
}
