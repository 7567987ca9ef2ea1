//! Reads the cluster that `--from` names, for `rutter test run` and `rutter check`.
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::log_directory::LogDirectory;
use crate::{directory, export, replay, stopped};
use control::single::origin::TestOrigin;
use std::path::Path;
use std::sync::Arc;

/// Whether `path` has a log, and not manifests.
pub(crate) fn has_log(path: &Path) -> bool {
    let has_segments = |dir: &Path| {
        let is_segment = |file: &std::path::PathBuf| {
            file.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"segment-"))
        };
        // The caller reports a directory that cannot be read.
        directory::entries(&dir.join("log")).is_ok_and(|files| files.iter().any(is_segment))
    };
    let members = directory::folders(&path.join("members")).unwrap_or_default();
    (export::has_gzip_name(path) && path.is_file())
        || has_segments(path)
        || members.iter().any(|member| has_segments(member))
}

/// Returns the newest objects of a recording, an export, a kept log, a backup or a cluster.
pub(crate) async fn read(path: &Path, output: Output) -> Result<Arc<TestOrigin>, Failure> {
    let cluster = ClusterFlags { dir: Some(path.into()), ..ClusterFlags::default() };
    let directory = LogDirectory::open(&cluster, output).await?;
    let (log, member_dir) = replay::open_newest(&directory.path)?;
    let keys = stopped::read_keys(&member_dir)?;
    let member = stopped::open_member(log, &member_dir)?;
    if !member.damaged_entries().is_empty() {
        return Err(Failure::new(
            format!("the log in {} is damaged, so its last objects may be missing", path.display()),
            "name an intact copy with --from",
        ));
    }
    Ok(Arc::new(TestOrigin { view: (*member.view()).clone(), keys }))
}
