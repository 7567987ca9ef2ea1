//! The `rutter` program.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
fn main() -> std::process::ExitCode {
    cli::main()
}
