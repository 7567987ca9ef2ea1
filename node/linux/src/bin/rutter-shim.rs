//! The shim as a program of its own, which a release carries inside `rutter`. Each pod pays for the
//! writable pages of this program, so it must contain nothing else.
fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args = args.strip_prefix(&[node_linux::shim::COMMAND.to_owned()]).unwrap_or_default();
    std::process::exit(node_linux::shim::main(args));
}
