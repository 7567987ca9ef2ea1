//! A `Disk` on which a finished file can be compressed without its readers noticing: the file keeps
//! its name, and `len` and `read_at` go on to answer for the uncompressed content. So the offsets
//! in the log's index and in the history index stay valid, and so do all checksums and hashes.
//!
//! What must stay true:
//! - A file is replaced in one atomic rename, and only by a copy that is synced and was read back.
//!   So a crash at any moment leaves the whole content under its name.
//! - No read is in progress during that rename, because it would use the layout of the other form.
use crate::disk::compressed_file::{self, BlockReader, CompressedFile, Dictionary, Layout};
use crate::disk::{Disk, DiskError, DiskSpace, remove_if_present};
use crate::limits::{DICTIONARIES_MAX, READ_BYTES};
use model::injected_bugs::{Bug, injected};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use zstd_safe::DCtx;

/// The name of a file's new form while it is written. The next replacement removes a leftover.
const UNFINISHED: &str = "compressed.new";

/// Wraps the disk of a log. All writes of this process to the log's files must pass through it.
pub(crate) struct CompressingDisk {
    stored: Arc<dyn Disk>,
    /// Locked for reading while a file is read, and for writing while a name gets another file.
    names: RwLock<()>,
    /// Locked while `UNFINISHED` is in use.
    rewriting: Mutex<()>,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// The files that were read. Each gets a new `Arc` when it is replaced.
    layouts: BTreeMap<String, Arc<Layout>>,
    /// By the file's name, the most recently used last.
    dictionaries: VecDeque<(String, Arc<Dictionary>)>,
    /// Contexts that no thread uses. A new one asks for the features of the CPU, which takes longer
    /// in a virtual machine than decompressing a block.
    contexts: Vec<DCtx<'static>>,
}

impl CompressingDisk {
    pub(crate) fn new(stored: Arc<dyn Disk>) -> Self {
        Self { stored, names: RwLock::new(()), rewriting: Mutex::new(()), cache: Mutex::default() }
    }

    /// Returns the bytes that the file takes on the disk if it is compressed, and else `None`.
    pub(crate) fn compressed_bytes(&self, name: &str) -> Result<Option<u64>, DiskError> {
        let _names = self.names.read();
        match *self.layout(name)? {
            Layout::Plain => Ok(None),
            _ => self.stored.len(name).map(Some),
        }
    }

    /// Whether an earlier call has found the file compressed.
    pub(crate) fn is_known_compressed(&self, name: &str) -> bool {
        self.cache.lock().layouts.get(name).is_some_and(|layout| **layout != Layout::Plain)
    }

    /// Compresses a file that nobody will write again, unless it is compressed already. It needs
    /// space for the compressed form beside the file. Returns what `compressed_bytes` then says.
    /// The call blocks.
    ///
    /// # Errors
    /// If the disk fails. The file then has its whole content in one of its two forms.
    pub(crate) fn compress(&self, name: &str) -> Result<Option<u64>, DiskError> {
        self.forget(name);
        let layout = self.layout(name)?;
        if *layout != Layout::Plain {
            return self.compressed_bytes(name);
        }
        self.rewrite(name, &layout, &|| {
            compressed_file::write(&*self.stored, name, UNFINISHED)?;
            match compressed_file::is_faithful(&*self.stored, name, UNFINISHED) {
                Ok(true) => Ok(()),
                Ok(false) | Err(DiskError::Damaged(_)) => {
                    model::mark!("compressed-copy-read-back-wrong");
                    Err(DiskError::Io(format!("the compressed copy of {name} reads back wrong")))
                }
                Err(error) => Err(error),
            }
        })?;
        self.compressed_bytes(name)
    }

    /// Stores a file uncompressed, so that it can be written again. The call blocks.
    ///
    /// # Errors
    /// The same as `compress`.
    pub(crate) fn expand(&self, name: &str) -> Result<(), DiskError> {
        let layout = self.layout(name)?;
        if *layout == Layout::Plain {
            return Ok(());
        }
        model::mark!("compressed-segment-became-last");
        self.rewrite(name, &layout, &|| {
            for offset in (0..self.len(name)?).step_by(READ_BYTES) {
                self.stored.append(UNFINISHED, &self.read_at(name, offset, READ_BYTES)?)?;
            }
            Ok(())
        })
    }

    /// Makes the next read of a file read its header and dictionary again, to find damage there.
    pub(crate) fn forget(&self, name: &str) {
        let mut cache = self.cache.lock();
        cache.layouts.remove(name);
        cache.dictionaries.retain(|(other, _)| other != name);
    }

    /// Replaces the file `name`, which has `layout`, with what `write` appends to `UNFINISHED`.
    fn rewrite(
        &self,
        name: &str,
        layout: &Arc<Layout>,
        write: &dyn Fn() -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let _rewriting = self.rewriting.lock();
        remove_if_present(&*self.stored, UNFINISHED)?;
        self.stored.create(UNFINISHED)?;
        let written = write().and_then(|()| {
            if injected(Bug::CompressedFileNotSynced) {
                return Ok(());
            }
            self.stored.sync(UNFINISHED)
        });

        // The copy must not bring back a file that was deleted or replaced meanwhile.
        let names = self.names.write();
        let current = self.cache.lock().layouts.get(name).cloned();
        if written.is_ok() && current.is_some_and(|current| Arc::ptr_eq(&current, layout)) {
            self.forget(name);
            return self.stored.rename(UNFINISHED, name);
        }
        drop(names);
        let removed = self.stored.remove(UNFINISHED);
        written.and(removed)
    }

    fn layout(&self, name: &str) -> Result<Arc<Layout>, DiskError> {
        if let Some(layout) = self.cache.lock().layouts.get(name) {
            return Ok(layout.clone());
        }
        let layout = Arc::new(Layout::of(&*self.stored, name)?);
        Ok(self.cache.lock().layouts.entry(name.to_owned()).or_insert(layout).clone())
    }

    fn dictionary(
        &self,
        name: &str,
        file: CompressedFile,
        context: &mut DCtx<'_>,
    ) -> Result<Arc<Dictionary>, DiskError> {
        if let Some(dictionary) = self.cache.lock().use_dictionary(name) {
            return Ok(dictionary);
        }
        let dictionary = Arc::new(file.dictionary(&*self.stored, name, context)?);
        let mut cache = self.cache.lock();
        cache.dictionaries.push_back((name.to_owned(), dictionary.clone()));
        if cache.dictionaries.len() > DICTIONARIES_MAX {
            cache.dictionaries.pop_front();
        }
        Ok(dictionary)
    }

    fn read_compressed(
        &self,
        name: &str,
        file: CompressedFile,
        offset: u64,
        length: usize,
    ) -> Result<Vec<u8>, DiskError> {
        let unused = self.cache.lock().contexts.pop();
        let mut context = unused.unwrap_or_else(DCtx::create);
        let dictionary = &*self.dictionary(name, file, &mut context)?;
        let disk = &*self.stored;
        let mut blocks = BlockReader { disk, name, file, dictionary, context: &mut context };
        let content = blocks.read_at(offset, length);
        self.cache.lock().contexts.push(context);
        content
    }
}

impl Cache {
    /// Returns the dictionary of a file if it is cached, and makes it the most recently used.
    fn use_dictionary(&mut self, name: &str) -> Option<Arc<Dictionary>> {
        let position = self.dictionaries.iter().rposition(|(other, _)| other == name)?;
        let (name, dictionary) = self.dictionaries.remove(position)?;
        self.dictionaries.push_back((name, dictionary.clone()));
        Some(dictionary)
    }
}

impl Disk for CompressingDisk {
    fn len(&self, name: &str) -> Result<u64, DiskError> {
        let _names = self.names.read();
        compressed_file::content_length(&*self.stored, name)
    }

    fn read_at(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        let _names = self.names.read();
        match &*self.layout(name)? {
            Layout::Plain => self.stored.read_at(name, offset, length),
            Layout::Compressed(file) => self.read_compressed(name, *file, offset, length),
            Layout::Unreadable(damage) => Err(DiskError::Damaged(damage.clone())),
        }
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        let _names = self.names.write();
        self.forget(from);
        self.forget(to);
        self.stored.rename(from, to)
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        // Deleting a large file takes time, so reads go on meanwhile. They find the file missing.
        let _names = self.names.read();
        let removed = self.stored.remove(name);
        self.forget(name);
        removed
    }

    fn create(&self, name: &str) -> Result<(), DiskError> {
        self.stored.create(name)?;
        self.forget(name);
        Ok(())
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.stored.list()
    }

    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.stored.append(name, bytes)
    }

    fn sync(&self, name: &str) -> Result<(), DiskError> {
        self.stored.sync(name)
    }

    fn truncate(&self, name: &str, length: u64) -> Result<(), DiskError> {
        self.stored.truncate(name, length)
    }

    fn overwrite(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.stored.overwrite(name, bytes)
    }

    fn space(&self) -> Option<DiskSpace> {
        self.stored.space()
    }

    fn reserve(&self, name: &str, bytes: Range<u64>) -> Result<(), DiskError> {
        self.stored.reserve(name, bytes)
    }

    fn release(&self, name: &str) -> Result<(), DiskError> {
        self.stored.release(name)
    }

    fn simulated_latency(&self) -> Duration {
        self.stored.simulated_latency()
    }
}

#[cfg(test)]
mod tests;
