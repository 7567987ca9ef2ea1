//! The `rutter` program.
fn main() -> std::process::ExitCode {
    cli::main()
}
