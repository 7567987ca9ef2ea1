//! A small binary for tests with only the shim, the DNS server and the program of the built-in
//! image.
fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let code = match args.first().map(String::as_str) {
        Some("pod-shim") => node_linux::shim::main(&args[1..]),
        Some("pod-pause") => node_linux::shim::reap_forever(),
        Some("node-dns") => node_linux::dns::server::main(&args[1..]),
        Some("hello") => node_linux::hello_server::main(args.get(1).map(String::as_str)),
        _ => {
            eprintln!("the first argument must be pod-shim, pod-pause, node-dns or hello");
            2
        }
    };
    std::process::exit(code);
}
