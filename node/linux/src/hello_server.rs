//! The program of the built-in image `rutter.dev/hello`: serves a page with its pod and node name,
//! or fetches the page of a Service. It serves one connection at a time and is not meant for
//! benchmarks.
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::SignalFd;
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrIn, SockaddrIn6, SockaddrLike, bind,
    setsockopt, socket, sockopt,
};
use rt::IgnoreError as _;
use std::io::{Read as _, Write as _};
use std::net::{Ipv6Addr, SocketAddrV6, TcpListener, TcpStream};
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd};
use std::time::Duration;

/// After a signal, the server exits when its last request is this old.
const DRAIN_QUIET: Duration = Duration::from_millis(500);
/// The longest time for which it serves after a signal.
const DRAIN_MAX: Duration = Duration::from_secs(3);

/// Serves on `PORT` (default 8080) until it is terminated. With an argument `HOST[:PORT]` it prints
/// the page of that server instead.
#[must_use]
pub fn main(target: Option<&str>) -> i32 {
    if let Some(other) = target {
        return match fetch(other) {
            Ok(page) => {
                println!("{}", page.trim_end_matches('\n'));
                0
            }
            Err(error) => {
                eprintln!("{other}: {error}");
                1
            }
        };
    }
    let text = env_var("PORT").unwrap_or_else(|| "8080".into());
    let Ok(port) = text.parse::<u16>() else {
        eprintln!("PORT is {text:?}, which is not a port; set it to a number");
        return 1;
    };
    let listener = match listen(port) {
        Ok(listener) => listener,
        Err(error) => {
            eprintln!("cannot listen on port {port}: {error}; set PORT to another one");
            return 1;
        }
    };
    let pod =
        env_var("POD_NAME").or_else(|| env_var("HOSTNAME")).or_else(hostname).unwrap_or_default();
    let node = env_var("NODE_NAME").unwrap_or_default();
    // PID 1 of a namespace receives these signals only if it blocks or handles them.
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT]);
    let served = signals.thread_block().and_then(|()| SignalFd::new(&signals)).map(|signals| {
        println!("hello from pod {pod} on node {node}, port {port}");
        serve(&listener, signals.as_fd(), &page(&pod, &node));
    });
    served.inspect_err(|error| eprintln!("cannot wait for signals: {error}")).map_or(1, |()| 0)
}

/// Serves until `stop` is readable. Proxies learn of a pod's deletion only after its signal, so a
/// server that is in use continues until they have stopped sending.
fn serve(listener: &TcpListener, stop: BorrowedFd<'_>, page: &str) {
    let mut quiet_at = rt::now();
    let mut deadline = None;
    loop {
        let left = deadline.map(|deadline| quiet_at.min(deadline).since(rt::now()));
        if left.is_some_and(|left| left.is_zero()) {
            return;
        }
        let mut sources =
            [listener.as_fd(), stop].map(|source| PollFd::new(source, PollFlags::POLLIN));
        let polled = match left {
            None => poll(&mut sources, PollTimeout::NONE),
            Some(left) => {
                poll(&mut sources[..1], PollTimeout::try_from(left).unwrap_or(PollTimeout::ZERO))
            }
        };
        polled.ignore_error("no source is ready then, so the loop polls again");
        let [connected, stopped] = sources.map(|source| source.any() == Some(true));
        if stopped {
            deadline = Some(rt::now().after(DRAIN_MAX));
        }
        if connected && let Ok((stream, _)) = listener.accept() {
            respond(stream, page);
            quiet_at = rt::now().after(DRAIN_QUIET);
        }
    }
}

fn respond(mut stream: TcpStream, page: &str) {
    stream
        .set_read_timeout(Some(Duration::from_secs(5)))
        .ignore_error("only a timeout of zero is refused");
    let mut request = Vec::new();
    let mut buffer = [0; 1024];
    while !request.windows(4).any(|end| end == b"\r\n\r\n") && request.len() < 16 * 1024 {
        match stream.read(&mut buffer) {
            Ok(count) if count > 0 => request.extend_from_slice(&buffer[..count]),
            _ => break,
        }
    }
    println!(
        "{}",
        String::from_utf8_lossy(request.split(|byte| *byte == b'\r').next().unwrap_or_default())
    );
    let response = format!(
        "HTTP/1.1 200 OK\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: {}\r\n\
         connection: close\r\n\r\n{page}",
        page.len()
    );
    stream.write_all(response.as_bytes()).ignore_error("the error concerns only this client");
}

fn fetch(other: &str) -> std::io::Result<String> {
    let address = if other.contains(':') { other.to_owned() } else { format!("{other}:80") };
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    write!(stream, "GET / HTTP/1.1\r\nhost: {other}\r\nconnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.split_once("\r\n\r\n").map(|(_, page)| page.to_owned()).unwrap_or(answer))
}

/// Listens on all addresses. Without a pod network, the pods of a Deployment share the port.
fn listen(port: u16) -> std::io::Result<TcpListener> {
    let any: [(AddressFamily, Box<dyn SockaddrLike>); 2] = [
        (
            AddressFamily::Inet6,
            Box::new(SockaddrIn6::from(SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0))),
        ),
        (AddressFamily::Inet, Box::new(SockaddrIn::new(0, 0, 0, 0, port))),
    ];
    let mut last = std::io::Error::other("no address");
    for (family, address) in any {
        match listen_on(family, &*address) {
            Ok(listener) => return Ok(listener),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn listen_on(family: AddressFamily, address: &dyn SockaddrLike) -> std::io::Result<TcpListener> {
    let socket = socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    setsockopt(&socket, sockopt::ReuseAddr, &true)?;
    setsockopt(&socket, sockopt::ReusePort, &true)?;
    bind(socket.as_raw_fd(), address)?;
    nix::sys::socket::listen(&socket, Backlog::MAXCONN)?;
    Ok(TcpListener::from(socket))
}

fn page(pod: &str, node: &str) -> String {
    let location = if node.is_empty() { String::new() } else { format!(" on node {node}") };
    format!("Hello from pod {pod}{location}.\n")
}

fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn hostname() -> Option<String> {
    nix::unistd::gethostname().ok()?.into_string().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_in_use_answers_after_its_signal_and_then_exits() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (stop, mut signal) = std::io::pipe().expect("a pipe");
        signal.write_all(b"x").expect("writes");
        let clients = [(); 3].map(|()| {
            let mut client =
                TcpStream::connect(listener.local_addr().expect("an address")).expect("connects");
            client.write_all(b"GET / HTTP/1.1\r\n\r\n").expect("writes");
            client
        });
        serve(&listener, stop.as_fd(), "page");
        drop(listener);
        for client in clients {
            assert!(std::io::read_to_string(client).expect("a response").ends_with("\r\n\r\npage"));
        }
    }

    #[test]
    fn the_page_names_pod_and_node() {
        assert_eq!(page("p", "n"), "Hello from pod p on node n.\n");
        assert_eq!(page("p", ""), "Hello from pod p.\n");
    }
}
