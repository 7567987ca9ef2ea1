//! Tells systemd that a service has started (`sd_notify(3)`), so that `systemctl start` returns
//! when it can be used.
use std::os::unix::net::UnixDatagram;

/// Does nothing unless systemd has started this process with `Type=notify`.
pub(crate) fn notify_ready() {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = UnixDatagram::unbound().and_then(|socket| socket.send_to(b"READY=1", path))
    {
        tracing::warn!(
            %error, "cannot tell systemd that the service is ready; systemd may restart it"
        );
    }
}
