//! The program of the built-in image `rutter.dev/hello`: serves a page with its pod and node name, or fetches the page
//! of a Service. It serves one connection at a time and is not meant for benchmarks.
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrIn, SockaddrIn6, SockaddrLike, bind, setsockopt, socket,
    sockopt,
};
use std::io::{Read as _, Write as _};
use std::net::{Ipv6Addr, SocketAddrV6, TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

/// Serves on `PORT` (default 8080) until it is terminated. With an argument `HOST[:PORT]` it prints the page of that
/// server instead.
#[must_use]
pub fn main(target: Option<&str>) -> i32 {
    if let Some(other) = target {
        return match fetch(other) {
            Ok(page) => {
                print!("{page}");
                0
            }
            Err(error) => {
                eprintln!("{other}: {error}");
                1
            }
        };
    }
    let port: u16 = std::env::var("PORT").ok().and_then(|port| port.parse().ok()).unwrap_or(8080);
    let listener = match listen(port) {
        Ok(listener) => listener,
        Err(error) => {
            eprintln!("cannot listen on port {port}: {error}; set PORT to another one");
            return 1;
        }
    };
    exit_on_signal();
    let pod = env_var("POD_NAME").or_else(|| env_var("HOSTNAME")).or_else(hostname).unwrap_or_default();
    let node = env_var("NODE_NAME").unwrap_or_default();
    println!("hello from pod {pod} on node {node}, port {port}");
    for stream in listener.incoming() {
        let Ok(mut stream) = stream else { continue };
        let _ = stream.set_read_timeout(Some(Duration::from_secs(5)));
        let mut request = Vec::new();
        let mut buffer = [0; 1024];
        while !request.windows(4).any(|end| end == b"\r\n\r\n") && request.len() < 16 * 1024 {
            match stream.read(&mut buffer) {
                Ok(count) if count > 0 => request.extend_from_slice(&buffer[..count]),
                _ => break,
            }
        }
        let line =
            String::from_utf8_lossy(request.split(|byte| *byte == b'\r').next().unwrap_or_default()).into_owned();
        println!("{line}");
        let page = page(&pod, &node);
        let head = format!(
            "HTTP/1.1 200 OK\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
            page.len()
        );
        let _ = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(page.as_bytes()));
    }
    0
}

fn fetch(other: &str) -> std::io::Result<String> {
    let place = if other.contains(':') { other.to_owned() } else { format!("{other}:80") };
    let mut stream = TcpStream::connect(place)?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    write!(stream, "GET / HTTP/1.1\r\nhost: {other}\r\nconnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.split_once("\r\n\r\n").map(|(_, page)| page.to_owned()).unwrap_or(answer))
}

/// Listens on all addresses. Without a pod network, the pods of a Deployment share the port.
fn listen(port: u16) -> std::io::Result<TcpListener> {
    let any: [(AddressFamily, Box<dyn SockaddrLike>); 2] = [
        (AddressFamily::Inet6, Box::new(SockaddrIn6::from(SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0)))),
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
    let place = if node.is_empty() { String::new() } else { format!(" on node {node}") };
    format!("Hello from pod {pod}{place}.\n")
}

fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn hostname() -> Option<String> {
    nix::unistd::gethostname().ok()?.into_string().ok()
}

/// PID 1 of a namespace receives SIGTERM only if it has a handler.
fn exit_on_signal() {
    extern "C" fn exit_now(_: i32) {
        // SAFETY: _exit is async-signal-safe.
        unsafe { nix::libc::_exit(0) }
    }
    for signal in [nix::sys::signal::Signal::SIGTERM, nix::sys::signal::Signal::SIGINT] {
        // SAFETY: the handler calls only _exit.
        let _ = unsafe { nix::sys::signal::signal(signal, nix::sys::signal::SigHandler::Handler(exit_now)) };
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_page_names_pod_and_node() {
        assert_eq!(super::page("p", "n"), "Hello from pod p on node n.\n");
        assert_eq!(super::page("p", ""), "Hello from pod p.\n");
    }
}
