//! The kubeconfig of `rutter up`: a member's kubeconfig with the load balancer's address, so that
//! it works while any member is down. It is rewritten when the member renews its certificate.
use super::layout::{Layout, address};
use crate::failure::Failure;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

fn path(layout: &Layout) -> PathBuf {
    layout.dir.join("kubeconfig")
}

/// Writes the kubeconfig and returns its path.
pub(crate) fn write(layout: &Layout) -> Result<PathBuf, Failure> {
    let path = path(layout);
    let bad = |error: std::io::Error| {
        Failure::new(format!("{}: {error}", path.display()), "check that the directory is writable")
    };
    let text = std::fs::read_to_string(layout.kubeconfig()).map_err(bad)?;
    let text: Vec<String> = text
        .lines()
        .map(|line| match line.split_once("server:") {
            Some((indent, _)) => format!("{indent}server: https://{}", address(layout.api_port)),
            None => line.to_owned(),
        })
        .collect();
    let mut options = std::fs::OpenOptions::new();
    std::os::unix::fs::OpenOptionsExt::mode(options.create(true).truncate(true).write(true), 0o600);
    let mut file = options.open(&path).map_err(bad)?;
    std::io::Write::write_all(&mut file, (text.join("\n") + "\n").as_bytes()).map_err(bad)?;
    Ok(path)
}

/// Rewrites the kubeconfig if the member's is newer.
pub(crate) fn refresh(layout: &Layout) -> Result<(), Failure> {
    let changed =
        |path: &Path| -> Option<SystemTime> { std::fs::metadata(path).ok()?.modified().ok() };
    if changed(&layout.kubeconfig()) > changed(&path(layout)) {
        write(layout).map(drop)
    } else {
        Ok(())
    }
}
