//! Text formats that Kubernetes uses: ages, base64, digests, durations, and values as Go prints
//! them. Also the commands that Rutter prints for a shell.
pub mod age;
pub mod base64;
pub mod digest;
pub mod duration;
pub mod go;
pub mod shell;
