//! The TCP load balancer of `rutter up`: gives the kubeconfig one address and forwards each
//! connection to a running member. It does not terminate TLS.
use loopback::forwarding::next_connection;
use rt::IgnoreError as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

/// How long a member has to accept before the next is tried.
const CONNECT_WAIT: Duration = Duration::from_millis(500);
/// How often a new connection tries all members before it is closed.
const ROUNDS: u32 = 20;

/// Accepts connections forever. It prefers one member until that member fails, so that a client
/// keeps reading the same view.
pub(crate) async fn serve(listener: TcpListener, members: Vec<SocketAddr>) {
    let members: Arc<[SocketAddr]> = members.into();
    let preferred = Arc::new(AtomicUsize::new(0));
    loop {
        let client = next_connection(&listener).await;
        let members = members.clone();
        let preferred = preferred.clone();
        rt::spawn("load balancer connection", async move {
            forward(client, &members, &preferred).await
        });
    }
}

async fn forward(mut client: TcpStream, members: &[SocketAddr], preferred: &AtomicUsize) {
    for _ in 0..ROUNDS {
        let first = preferred.load(Ordering::Relaxed);
        for offset in 0..members.len() {
            let at = (first + offset) % members.len();
            if let Some(Ok(mut member)) =
                rt::timeout(CONNECT_WAIT, TcpStream::connect(members[at])).await
            {
                preferred.store(at, Ordering::Relaxed);
                client
                    .set_nodelay(true)
                    .and(member.set_nodelay(true))
                    .ignore_error("a failure only costs latency");
                copy_bidirectional(&mut client, &mut member)
                    .await
                    .ignore_error("TLS shows both peers that the connection has broken");
                return;
            }
        }
        rt::sleep(CONNECT_WAIT).await;
    }
}
