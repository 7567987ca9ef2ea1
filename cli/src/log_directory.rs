//! The files of a log, for the commands that read them without a server. The log of a running
//! cluster is copied first.
use crate::commands::backup;
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use rt::IgnoreError as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

pub(crate) struct LogDirectory {
    pub(crate) path: PathBuf,
    /// Removes a copy when its standard input closes, so also after Ctrl-C or a closed pipe.
    remover: Option<Child>,
}

impl LogDirectory {
    pub(crate) async fn open(cluster: &ClusterFlags, output: Output) -> Result<Self, Failure> {
        if let Some(dir) = cluster.stopped_dir().or(cluster.recording_dir()) {
            return Ok(Self { path: dir.into(), remover: None });
        }
        cluster.target()?;
        let copy = Self::temporary().map_err(|error| {
            let what = format!("cannot make a temporary directory: {error}");
            Failure::new(what, "set TMPDIR, or make a copy with `rutter backup`")
        })?;
        if output == Output::Text {
            crate::output::remark(&format!(
                "copying the cluster's log to {} for this command",
                copy.path.display()
            ));
        }
        backup::copy_log(cluster, &copy.path).await?;
        Ok(copy)
    }

    fn temporary() -> std::io::Result<Self> {
        let path = std::env::temp_dir().join(format!("rutter-copy-{:016x}", rt::random()));
        std::fs::DirBuilder::new().mode(0o700).create(&path)?;
        let mut remover = Command::new("/bin/sh");
        remover.args(["-c", r#"read -r line; command -p rm -rf -- "$0""#]).arg(&path);
        Ok(Self { path, remover: Some(remover.stdin(Stdio::piped()).process_group(0).spawn()?) })
    }
}

impl Drop for LogDirectory {
    fn drop(&mut self) {
        if let Some(remover) = &mut self.remover {
            // This closes its input.
            remover.wait().ignore_error("the remover reports its own errors");
        }
    }
}
