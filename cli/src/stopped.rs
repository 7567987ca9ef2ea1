//! Lets a command read a directory in which no cluster runs: that of a stopped member, a backup or
//! a simulated run. A read-only API server in this process answers its requests.
//!
//! That server listens on a loopback port, and calls no other server. It first applies the entries
//! since the newest base snapshot.
use crate::escape::escape;
use crate::failure::Failure;
use crate::flags::passphrase;
use crate::output;
use crate::replay;
use control::recovery::secret_keys::SecretKeys;
use control::single::offline;
use loopback::TemporaryFile;
use std::path::Path;
use std::sync::Arc;
use store::log::Log;
use store::view::View;

/// Serves the log in `dir` until the process ends, and returns a kubeconfig for it.
pub(crate) async fn serve(dir: &Path) -> Result<TemporaryFile, Failure> {
    Ok(serve_and_view(dir).await?.0)
}

/// As [`serve`], and returns the last objects too.
pub(crate) async fn serve_and_view(dir: &Path) -> Result<(TemporaryFile, Arc<View>), Failure> {
    let (log, member_dir) = replay::open_newest(dir)?;
    let keys = read_keys(&member_dir)?.keys;
    let member = open_member(log, &member_dir)?;

    let shown = escape(&member_dir.display().to_string());
    let view = member.view();
    let revision = view.revision();
    let time = view.time().rfc3339();
    output::remark(&format!(
        "{shown} ends with revision {revision} at {time}, which counts as now"
    ));
    let kubeconfig = offline::serve(member, keys).await;
    let next = "check that the loopback interface is up";
    Ok((TemporaryFile::new(&kubeconfig.map_err(|error| Failure::new(error, next))?)?, view))
}

/// Reads the keys of Secrets that lie beside a log, with the passphrase of the environment.
pub(crate) fn read_keys(member_dir: &Path) -> Result<SecretKeys, Failure> {
    let keys = SecretKeys::read(member_dir, passphrase::from_environment().as_deref());
    keys.map_err(|error| Failure::new(&error, error.next()))
}

/// Replays the log that was opened in `member_dir`.
pub(crate) fn open_member(log: Log, member_dir: &Path) -> Result<offline::Member, Failure> {
    let shown = member_dir.display().to_string();
    offline::Member::stopped(log).map_err(|error| replay::bad(&shown, &error))
}
