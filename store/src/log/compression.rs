//! Compresses the sealed files of the log, and keeps count of their sizes.
use crate::log::error::LogError;
use crate::log::reader::Reader;

impl Reader {
    /// Returns the name of the newest sealed file that is intact and not compressed. The newest
    /// comes first, because retention may soon delete the oldest.
    pub(crate) fn newest_uncompressed(&self) -> Option<String> {
        let log_index = self.log_index();
        let mut files = log_index.sealed().rev();
        let file = files.find(|file| file.compressed_bytes.is_none() && file.damage.is_none())?;
        Some(file.name.clone())
    }

    /// Compresses the sealed file `name`. If it cannot be read, records that as damage instead.
    pub(crate) fn compress(&self, name: &str) -> Result<(), LogError> {
        let bytes = match self.disk.compress(name).map_err(LogError::from) {
            Ok(bytes) => bytes,
            Err(error) if error.lost() => {
                self.verify(name)?;
                // The verification may have been able to read the file after all.
                let is_settled = self.newest_uncompressed().is_none_or(|next| next != name);
                return if is_settled { Ok(()) } else { Err(error) };
            }
            Err(error) => return Err(error),
        };

        model::mark!("old-segment-compressed");
        let mut log_index = self.log_index();
        let log_index = &mut *log_index;
        let fetched = log_index.fetched.iter_mut().map(|fetched| &mut fetched.file);
        if let Some(file) = fetched.chain(&mut log_index.segments).find(|file| file.name == name) {
            file.compressed_bytes = bytes;
        }
        Ok(())
    }
}
