//! The kubeconfig of `rutter up`: a member's kubeconfig with the load balancer's address, so that
//! it works while any member is down. It is rewritten when the member renews its certificate.
use super::layout::{Layout, address};
use crate::failure::Failure;
use crate::named::{NamedCluster, context};
use rt::durable::{self, Readers};
use std::path::PathBuf;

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
    durable::write(&path, (text.join("\n") + "\n").as_bytes(), Readers::Owner).map_err(bad)?;
    Ok(path)
}

/// Rewrites the kubeconfig, and the context of a named cluster, if the member's has other
/// certificates.
pub(crate) fn refresh(layout: &Layout) -> Result<(), Failure> {
    // A member that is being replaced has no kubeconfig yet.
    let Ok(original) = std::fs::read_to_string(layout.kubeconfig()) else { return Ok(()) };
    let copy = std::fs::read_to_string(path(layout));
    if copy.is_ok_and(|copy| has_credentials_of(&copy, &original)) {
        return Ok(());
    }
    write(layout)?;
    NamedCluster::in_dir(&layout.dir)?.map_or(Ok(()), |cluster| context::renew(&cluster))
}

/// Compares only certificates and keys, so that an edit with `kubectl config` is not undone.
fn has_credentials_of(copy: &str, original: &str) -> bool {
    let mut fields = original.lines().filter_map(|line| line.split_once("-data:"));
    fields.all(|(_, value)| copy.split_whitespace().any(|word| word == value.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_outdated_by_another_certificate_but_not_by_an_edit() {
        let original = "server: a\nclient-certificate-data: QUJD\n";
        let edited = "server: b\nnamespace: c\n  client-certificate-data: QUJD\n";
        assert!(has_credentials_of(edited, original));
        assert!(!has_credentials_of("server: a\nclient-certificate-data: QUJDREVG\n", original));
        assert!(!has_credentials_of("", original));
    }
}
