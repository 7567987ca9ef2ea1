//! A member's directory of manifests, which has at most one file.
use control::error::Cause;
use control::member::manifests::source::{Listing, ManifestSource, Stamp};
use model::revision::Millis;
use parking_lot::Mutex;

const FILE: &str = "settings.json";

#[derive(Default)]
pub(crate) struct SimulatedManifests(Mutex<Option<(Stamp, String)>>);

impl SimulatedManifests {
    /// Replaces the file at `time`, which is that of the machine's clock.
    pub(crate) fn write(&self, text: String, time: Millis) {
        let mut file = self.0.lock();
        let inode = file.as_ref().map_or(1, |(stamp, _)| stamp.inode + 1);
        let stamp = Stamp { inode, bytes: text.len() as u64, changed: time.since(Millis::EPOCH) };
        *file = Some((stamp, text));
    }
}

impl ManifestSource for SimulatedManifests {
    fn place(&self) -> String {
        "manifests".into()
    }

    fn list(&self) -> Listing {
        let stamps = self.0.lock().iter().map(|(stamp, _)| (FILE.to_owned(), *stamp)).collect();
        Listing { stamps, is_readable: true, ..Listing::default() }
    }

    fn read(&self, _name: &str, stamp: Stamp) -> Result<Vec<u8>, Cause> {
        let file = self.0.lock().clone().filter(|(present, _)| *present == stamp);
        Ok(file.ok_or("it is still being written")?.1.into_bytes())
    }
}
