//! Finds the cluster for a command: from the flags, or else `$KUBECONFIG`, or else the clusters on
//! this machine.
use crate::client::ApiClient;
use crate::directory::state_dir;
use crate::failure::Failure;
use crate::kubeconfig::{self, KubeconfigFiles};
use crate::named;
use crate::os::lock::is_locked;
use crate::replay;
use crate::stopped;
use api::format::shell::Command;
use loopback::TemporaryFile;
use rt::IgnoreError as _;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The default directory of `rutter up`.
pub(crate) const DEFAULT_DIR: &str = ".rutter";
/// The directories of the systemd units `rutter`, `rutter-member` and `rutter-node`.
pub(crate) const SERVICE_DIR: &str = "/var/lib/rutter";
const MEMBER_SERVICE_DIR: &str = "/var/lib/rutter-member";
const NODE_SERVICE_DIR: &str = "/var/lib/rutter-node";

/// The flags that select a cluster.
#[derive(Debug, Default, clap::Args)]
pub struct ClusterFlags {
    /// Kubeconfig of the cluster. Default: $KUBECONFIG, the current context if it is of a named
    /// cluster, or else the cluster that runs on this machine.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// The directory of `rutter up`, or of one member. Commands that read the history also accept a
    /// stopped one, a backup, a recording, an export, and the logs of a simulated run.
    #[arg(long, conflicts_with = "kubeconfig")]
    pub dir: Option<PathBuf>,
    /// The context of the kubeconfig. Default: the current one.
    #[arg(long, conflicts_with = "dir")]
    pub context: Option<String>,
}

impl ClusterFlags {
    /// The kubeconfig selected by the flags, if any.
    pub fn named(&self) -> Result<Option<PathBuf>, Failure> {
        Ok(self.dir.as_deref().map(kubeconfig_in).transpose()?.or_else(|| self.kubeconfig.clone()))
    }

    /// The kubeconfigs of the cluster. They may not exist.
    pub fn files(&self) -> Result<KubeconfigFiles, Failure> {
        Ok(self.find_files()?.with_context(self.context.clone()))
    }

    fn find_files(&self) -> Result<KubeconfigFiles, Failure> {
        let named = self.named()?.map(KubeconfigFiles::named);
        if let Some(files) = named.or_else(kubeconfig::from_environment) {
            return Ok(files);
        }
        // A context is one of kubectl's.
        if (is_kubectl_plugin() || self.context.is_some())
            && let Some(own) = kubeconfig::path_in_home()
        {
            return Ok(KubeconfigFiles::optional(own));
        }
        // Only a cluster in the working directory is closer than the one that kubectl uses.
        if let Some(own) = named_context().filter(|_| !is_locked(Path::new(DEFAULT_DIR))) {
            return Ok(KubeconfigFiles::optional(own));
        }
        let local = local_kubeconfig()?;
        // A user who may not read the service's kubeconfig may have merged it into their own.
        let merged = |own: &PathBuf| {
            std::fs::File::open(&local).is_err() && kubeconfig::is_rutter_context(own)
        };
        Ok(KubeconfigFiles::optional(kubeconfig::path_in_home().filter(merged).unwrap_or(local)))
    }

    /// The directory of `--dir`, if no cluster runs in it.
    pub(crate) fn stopped_dir(&self) -> Option<&Path> {
        self.dir.as_deref().filter(|dir| !replay::in_use(dir))
    }

    /// The directory or the file of `--dir`, if it is a recording or an export.
    pub(crate) fn recording_dir(&self) -> Option<&Path> {
        self.dir.as_deref().filter(|dir| replay::is_recording(dir))
    }

    /// Adds `--dir` to the commands of the debugger that `sentence` has between backticks, if it
    /// is about a recording.
    pub(crate) fn name_recording(&self, sentence: &str) -> String {
        match self.recording_dir() {
            Some(dir) => debugger::advice::name_directory(sentence, dir),
            None => sentence.into(),
        }
    }

    /// Serves the directory of `--dir` if no cluster runs in it, for a command that reads.
    pub(crate) async fn serve_if_stopped(&self) -> Result<Option<TemporaryFile>, Failure> {
        match self.stopped_dir() {
            Some(dir) => stopped::serve(dir).await.map(Some),
            None => Ok(None),
        }
    }

    pub fn target(&self) -> Result<ApiClient, Failure> {
        if let Some(dir) = self.recording_dir() {
            return Err(Failure::new(
                format!("{} is a recording or an export, and has no cluster", dir.display()),
                format!("read it with `{}`", Command::new("rutter log --dir").path(dir)),
            ));
        }
        ApiClient::of_cluster(&kubeconfig::log_in(&self.files()?)?)
    }
}

/// Whether the program runs as `kubectl rutter`. It then uses the cluster that kubectl would use.
pub(crate) fn is_kubectl_plugin() -> bool {
    std::env::args_os()
        .next()
        .is_some_and(|program| Path::new(&program).ends_with("kubectl-rutter"))
}

/// The kubeconfig of the cluster on this machine. The file may not exist.
pub(crate) fn local_kubeconfig() -> Result<PathBuf, Failure> {
    local_dir(MEMBER_SERVICE_DIR).and_then(|dir| kubeconfig_in(&dir))
}

/// The directory that contains this machine's nodes. It may not exist.
pub(crate) fn local_nodes() -> Result<PathBuf, Failure> {
    local_dir(NODE_SERVICE_DIR)
}

/// Refuses `.rutter` if another user controls it, as in `/tmp`. Any other name for a directory,
/// including `./.rutter`, is the user's own choice.
pub(crate) fn check_default_dir(dir: &Path) -> Result<(), Failure> {
    let user = nix::unistd::geteuid();
    let caller = std::env::var("SUDO_UID").ok().filter(|_| user.is_root());
    let trusted = [0, user.as_raw(), caller.and_then(|uid| uid.parse().ok()).unwrap_or(0)];
    if dir != Path::new(DEFAULT_DIR) || is_controlled_by(dir, &trusted) {
        return Ok(());
    }
    Err(Failure::new(
        format!(
            "{DEFAULT_DIR} in this directory belongs to another user, or anyone may write to it"
        ),
        format!("if you trust it, name it with --dir ./{DEFAULT_DIR}"),
    ))
}

/// A directory that does not exist passes.
fn is_controlled_by(dir: &Path, users: &[u32]) -> bool {
    const OTHERS_WRITE: u32 = 0o002;
    let link_and_target = [dir.symlink_metadata(), dir.metadata()];
    link_and_target.iter().flatten().all(|found| {
        users.contains(&found.uid()) && (found.is_symlink() || found.mode() & OTHERS_WRITE == 0)
    })
}

/// The kubeconfig in a cluster's directory. Rutter never writes one that runs a program or sends a
/// file, so such a one is refused: the directory may have come with a repository or an archive.
fn kubeconfig_in(dir: &Path) -> Result<PathBuf, Failure> {
    let path = Some(dir.join("admin.kubeconfig"))
        .filter(|path| path.exists())
        .unwrap_or_else(|| dir.join("kubeconfig"));
    match KubeconfigFiles::named(&path).external_credential() {
        None => Ok(path),
        Some(field) => Err(Failure::new(
            format!("{} has the field {field}, which Rutter did not write", path.display()),
            "if you trust the file, name it with --kubeconfig",
        )),
    }
}

/// Prefers a running `rutter up`, then the directory `service`, then a stopped `rutter up`.
fn local_dir(service: &str) -> Result<PathBuf, Failure> {
    let chosen =
        kubeconfig::path_from_environment().and_then(|path| path.parent().map(Path::to_owned));
    if let Some(dir) = chosen.into_iter().chain([DEFAULT_DIR.into()]).find(|dir| is_locked(dir)) {
        check_default_dir(&dir)?;
        return Ok(dir);
    }
    let mut running = running_dirs();
    if running.len() > 1 {
        let dirs: Vec<String> = running.iter().map(|dir| dir.display().to_string()).collect();
        let what = format!("several clusters run on this machine: {}", dirs.join(", "));
        return Err(Failure::new(what, "choose one with --dir"));
    }
    let existing =
        [service, DEFAULT_DIR, SERVICE_DIR].into_iter().find(|dir| Path::new(dir).is_dir());
    let dir = running.pop_first().unwrap_or_else(|| existing.unwrap_or(DEFAULT_DIR).into());
    check_default_dir(&dir)?;
    Ok(dir)
}

/// The directories of the running `rutter up` of this user, and of the systemd unit.
pub(crate) fn running_dirs() -> BTreeSet<PathBuf> {
    // A directory that is missing or closed to this user has no cluster that the user can reach.
    let known = links().chain([SERVICE_DIR.into()]).filter_map(|dir| dir.canonicalize().ok());
    known.filter(|dir| is_locked(dir)).collect()
}

/// Removes the links of killed processes.
pub(crate) fn remove_stale_registrations() {
    // Dropping a registration removes its link.
    links().filter(|link| !is_locked(link)).for_each(|link| drop(Registration(link)));
}

/// The user's kubeconfig, if its current context is that of a named cluster.
fn named_context() -> Option<PathBuf> {
    let path = kubeconfig::path_in_home()?;
    let current = KubeconfigFiles::named(&path).select(None).ok()?.name;
    let dir = named::dir_of(current.strip_prefix("rutter-")?).ok()?;
    dir.join(named::RECORD).exists().then_some(path)
}

fn links() -> impl Iterator<Item = PathBuf> {
    // The registry is a convenience: without it, commands need `--dir`.
    let entries = state_dir().and_then(|registry| std::fs::read_dir(registry).ok());
    entries
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_symlink())
}

/// Lets commands in other directories find a `rutter up`, until it is dropped.
pub(crate) struct Registration(PathBuf);

impl Registration {
    /// Registers the locked, absolute directory `dir`. `None` if the user has no home to write to:
    /// commands then need `--dir`.
    pub fn new(dir: &Path) -> Option<Self> {
        remove_stale_registrations();
        let registry = state_dir().filter(|_| dir != Path::new(SERVICE_DIR))?;
        let link = registry.join(format!("{:016x}", rt::random()));
        std::fs::create_dir_all(registry)
            .and_then(|()| std::os::unix::fs::symlink(dir, &link))
            .ok()?;
        Some(Self(link))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        std::fs::remove_file(&self.0).ignore_error("commands use only links to locked directories");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_directory_that_another_user_controls_is_not_trusted() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        let user = nix::unistd::geteuid().as_raw();
        assert!(is_controlled_by(dir, &[user]) && is_controlled_by(&dir.join("none"), &[]));
        assert!(!is_controlled_by(dir, &[user + 1]));
        std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o777)).expect("sets");
        assert!(!is_controlled_by(dir, &[user]));
    }

    #[test]
    fn the_kubeconfig_of_a_directory_may_not_run_a_program_or_send_a_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let flags = ClusterFlags { dir: Some(dir.path().into()), ..ClusterFlags::default() };
        for (user, trusted) in
            [("{token: t}", true), ("{exec: {command: id}}", false), ("{tokenFile: /key}", false)]
        {
            let text = format!("users: [{{name: u, user: {user}}}]");
            std::fs::write(dir.path().join("kubeconfig"), text).expect("writes");
            assert_eq!(flags.files().is_ok(), trusted, "{user}");
        }
    }
}
