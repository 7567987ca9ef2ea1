//! Linux network namespaces, persisted by a bind mount. Only dedicated threads create and enter
//! them.
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use std::path::Path;

/// Creates a namespace at `path` unless one exists there.
pub(super) async fn make(path: &Path) -> Result<(), String> {
    if is_namespace(path) {
        return Ok(());
    }
    let mount_point = path.to_owned();
    inside(None, move || async move {
        let failed =
            |error: std::io::Error| format!("cannot mount the pod's network namespace: {error}");
        std::fs::File::create(&mount_point).map_err(failed)?;
        let ours = Path::new("/proc/thread-self/ns/net");
        mount(Some(ours), &mount_point, None::<&str>, MsFlags::MS_BIND, None::<&str>)
            .map_err(|error| failed(error.into()))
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
pub(super) async fn inside<T, F, R>(path: Option<&Path>, body: F) -> Result<T, String>
where
    T: Send + 'static,
    F: FnOnce() -> R + Send + 'static,
    R: Future<Output = Result<T, String>>,
{
    let file = path
        .map(std::fs::File::open)
        .transpose()
        .map_err(|error| format!("cannot open the pod's network namespace: {error}"))?;
    let (send, receive) = tokio::sync::oneshot::channel();
    let work = move || {
        let moved = match &file {
            Some(file) => setns(file, CloneFlags::CLONE_NEWNET),
            None => unshare(CloneFlags::CLONE_NEWNET),
        };
        let done = moved
            .map_err(|error| format!("cannot enter the pod's network namespace: {error}"))
            .and_then(|()| {
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build()
                    .map_err(|error| error.to_string())?;
                runtime.block_on(body())
            });
        let _ = send.send(done);
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "a network namespace belongs to a thread, and a worker of the runtime must never \
            leave its own"
    )]
    std::thread::spawn(work);
    receive.await.map_err(|_| "the thread in the pod's network namespace died".to_owned())?
}
