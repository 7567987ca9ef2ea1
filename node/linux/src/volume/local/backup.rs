//! The node's side of a backup of volumes. `messages::volume_copy` describes the steps.
#[cfg(test)]
mod tests;

use super::copies::Transfer;
use super::copies::reading::OutgoingVolume;
use super::copies::receiving::IncomingVolume;
use super::{LocalDriver, PROVISIONED, users};
use crate::limits::{VOLUME_COPY_ATTEMPTS, VOLUME_PAUSE_MAX};
use crate::runtime::cgroup::freezer::{Freezer, FrozenPods};
use api::typed::core_v1::PersistentVolume;
use api::volume_binding::local_path;
use messages::volume_copy::{CopyStep, VolumeState};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

impl LocalDriver {
    /// Carries out one step. It blocks its thread.
    pub(super) async fn serve(&self, step: CopyStep) -> io::Result<Vec<u8>> {
        let answer = match step {
            CopyStep::Examine { volume } => json!(self.state(&volume)?),
            CopyStep::List { copy, volume } => {
                let (name, path) = self.place(&volume)?;
                let outgoing = OutgoingVolume::list(name, &path, &self.agent_dir)?;
                self.copies.begin(copy, Transfer::Outgoing(Arc::new(outgoing)));
                Value::Null
            }
            CopyStep::Entries { copy, from } => return self.copies.outgoing(copy)?.page(from),
            CopyStep::Read { copy, pieces } => return self.copies.outgoing(copy)?.read(&pieces),
            CopyStep::Capture { copies } => {
                let volumes = copies.into_iter().map(|copy| self.copies.outgoing(copy));
                let pause = self.capture(&volumes.collect::<io::Result<Vec<_>>>()?).await?;
                json!(pause.as_millis() as u64)
            }
            CopyStep::End { copy } => {
                self.copies.end(copy);
                Value::Null
            }
            CopyStep::Put { copy, volume, parts } => {
                // Only the first step has the volume's own directory.
                let begins = parts.first().is_some_and(|part| part.entry.path.is_empty());
                if begins && self.copies.find(copy).is_none() {
                    let name = self.missing(&volume)?;
                    let incoming = IncomingVolume::new(&self.root, &name, copy, volume)?;
                    self.copies.begin(copy, Transfer::Incoming(Arc::new(incoming.into())));
                }
                let incoming = self.copies.incoming(copy)?;
                parts.into_iter().try_for_each(|part| incoming.lock().put(part))?;
                Value::Null
            }
            CopyStep::Commit { copy } => {
                let incoming = self.copies.incoming(copy)?;
                let volume = incoming.lock().volume.clone();
                let (name, path) = self.place(&volume)?;
                let _guard = self.lock(&name).await;
                self.missing(&volume)?;
                incoming.lock().commit(&path)?;
                self.copies.end(copy);
                Value::Null
            }
        };
        Ok(answer.to_string().into_bytes())
    }

    fn place(&self, volume: &Value) -> io::Result<(String, PathBuf)> {
        let (name, path) = self.locate(PersistentVolume::new(volume)).map_err(io::Error::other)?;
        Ok((name.to_owned(), path))
    }

    fn state(&self, volume: &Value) -> io::Result<VolumeState> {
        let (name, path) = self.place(volume)?;
        if path.try_exists()? {
            return Ok(VolumeState::Present);
        }
        // The path of a static volume belongs to the machine's administrator.
        let is_known = local_path::node_of(volume).is_none()
            || self.agent_dir.join(PROVISIONED).join(&name).try_exists()?
            || self.deleted.contains(&name)?;
        Ok(if is_known { VolumeState::Unavailable } else { VolumeState::Missing })
    }

    /// Returns the name of a volume that may get the files of a backup, because it has none.
    fn missing(&self, volume: &Value) -> io::Result<String> {
        if self.state(volume)? != VolumeState::Missing {
            return Err(io::Error::other("the volume has files of its own, which stay"));
        }
        Ok(self.place(volume)?.0)
    }

    /// Keeps what has changed in the volumes, at one instant. Returns how long their pods stood.
    async fn capture(&self, volumes: &[Arc<OutgoingVolume>]) -> io::Result<Duration> {
        // Another backup would thaw the pods while this one copies. The order prevents a deadlock.
        let mut guards = Vec::new();
        for name in BTreeSet::from_iter(volumes.iter().map(|volume| &volume.name)) {
            guards.push(self.lock(name).await);
        }

        let mut is_unchanged = true;
        for volume in volumes {
            is_unchanged = is_unchanged && volume.is_unchanged()?;
        }
        if is_unchanged {
            return Ok(Duration::ZERO);
        }

        let pods = || -> io::Result<BTreeSet<String>> {
            let all = volumes.iter().map(|volume| users(&self.agent_dir, &volume.name));
            Ok(all.collect::<io::Result<Vec<_>>>()?.into_iter().flatten().collect())
        };
        let began = rt::now();
        for _ in 0..VOLUME_COPY_ATTEMPTS {
            let known = pods()?;
            let freezers = Vec::from_iter(known.iter().filter_map(|uid| Freezer::of_pod(uid)));
            let _frozen = FrozenPods::new(&freezers).await.map_err(io::Error::other)?;
            let mut is_whole = true;
            for volume in volumes {
                is_whole &= volume.capture(began.after(VOLUME_PAUSE_MAX))?;
            }
            // Plain processes go on, and so does a pod that has just started.
            if freezers.len() < known.len() || known.is_empty() || pods()? != known {
                for volume in volumes {
                    is_whole = is_whole && volume.is_as_captured()?;
                }
            }
            if is_whole {
                return Ok(if freezers.is_empty() {
                    Duration::ZERO
                } else {
                    rt::now().since(began)
                });
            }
        }
        Err(io::Error::other("a program that cannot be paused keeps writing its files"))
    }
}
