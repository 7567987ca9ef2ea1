//! Linux network namespaces, persisted by a bind mount. Only dedicated threads create and enter
//! them.
use crate::context::Context as _;
use node::network::NetworkError;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use std::path::Path;

/// Creates a namespace at `path` unless one exists there.
pub(super) async fn make(path: &Path) -> Result<(), NetworkError> {
    if is_namespace(path) {
        return Ok(());
    }
    let mount_point = path.to_owned();
    inside(None, move || async move {
        const OPERATION: &str = "mount the pod's network namespace";
        std::fs::File::create(&mount_point).cannot(OPERATION)?;
        let ours = Path::new("/proc/thread-self/ns/net");
        mount(Some(ours), &mount_point, None::<&str>, MsFlags::MS_BIND, None::<&str>)
            .cannot(OPERATION)?;
        Ok(())
    })
    .await
}

/// Unmounts the namespace. The kernel frees it when its last process exits.
pub(super) fn remove(path: &Path) {
    let _ = umount2(path, MntFlags::MNT_DETACH);
    let _ = std::fs::remove_file(path);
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
        let _ = send.send(done);
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "a network namespace belongs to a thread, and a worker of the runtime must never \
            leave its own"
    )]
    std::thread::spawn(work);
    receive.await.or(Err(NetworkError::NamespaceThreadDied))?
}
