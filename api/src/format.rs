//! Text formats that Kubernetes uses: ages, base64, durations, and values as Go prints them.
pub mod age;
pub mod base64;
pub mod duration;
pub mod go;
