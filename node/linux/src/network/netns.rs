//! Linux network namespaces, persisted by a bind mount. Only dedicated threads create and enter
//! them.
use crate::context::Context as _;
use crate::tree;
use crate::user_namespace::NamespaceHolder;
use node::network::NetworkError;
use rt::IgnoreError as _;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use std::path::Path;

/// Creates a namespace at `path` unless one exists there. With `first_id`, a new user namespace
/// owns it.
pub(super) async fn make(path: &Path, first_id: Option<u32>) -> Result<(), NetworkError> {
    if is_namespace(path) {
        return Ok(());
    }
    if let Some(first_id) = first_id {
        let holder =
            NamespaceHolder::with_network(first_id).cannot("create the pod's user namespace")?;
        return persist(&holder.file("ns/net"), path);
    }
    let path = path.to_owned();
    inside(None, move || async move { persist(Path::new("/proc/thread-self/ns/net"), &path) }).await
}

fn persist(namespace: &Path, mount_point: &Path) -> Result<(), NetworkError> {
    const OPERATION: &str = "mount the pod's network namespace";
    std::fs::File::create(mount_point).cannot(OPERATION)?;
    Ok(mount(Some(namespace), mount_point, None::<&str>, MsFlags::MS_BIND, None::<&str>)
        .cannot(OPERATION)?)
}

/// Unmounts the namespace. The kernel frees it when its last process exits.
pub(super) fn remove(path: &Path) {
    umount2(path, MntFlags::MNT_DETACH).ignore_error("if a mount remains, the removal below fails");
    if let Err(error) = tree::ignore_missing(std::fs::remove_file(path)) {
        tracing::warn!(path = %path.display(), %error, "an unused network namespace stays");
    }
}

pub(super) fn is_namespace(path: &Path) -> bool {
    nix::sys::statfs::statfs(path)
        .is_ok_and(|fs| fs.filesystem_type() == nix::sys::statfs::NSFS_MAGIC)
}

/// Runs `body` on a new thread in the namespace at `path`, or in a new namespace. The thread is
/// never reused.
pub(crate) async fn inside<T, F, R>(path: Option<&Path>, body: F) -> Result<T, NetworkError>
where
    T: Send + 'static,
    F: FnOnce() -> R + Send + 'static,
    R: Future<Output = Result<T, NetworkError>>,
{
    let file =
        path.map(std::fs::File::open).transpose().cannot("open the pod's network namespace")?;
    let (send, receive) = tokio::sync::oneshot::channel();
    let work = move || {
        let moved = match &file {
            Some(file) => setns(file, CloneFlags::CLONE_NEWNET),
            None => unshare(CloneFlags::CLONE_NEWNET),
        };
        let runtime = moved.cannot("enter the pod's network namespace").and_then(|()| {
            Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
        });
        let done = runtime.map_err(NetworkError::from).and_then(|runtime| runtime.block_on(body()));
        send.send(done).ignore_error("the caller was cancelled");
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "a network namespace belongs to a thread, and a worker of the runtime must never \
            leave its own"
    )]
    std::thread::spawn(work);
    receive.await.or(Err(NetworkError::NamespaceThreadDied))?
}
