//! Notices damaged layers and blobs. The directory `sizes` has the number of files and bytes with
//! which each layer was unpacked. Reading all their content would delay the start of pods too much.
use crate::context::Context as _;
use crate::limits::LAYER_CHECK_INTERVAL;
use node::image::{ImageError, digest_text};
use parking_lot::Mutex;
use rt::durable::{self, Readers};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LayerState {
    Intact,
    /// The layer exists, but has no recorded size.
    Unknown,
    /// Also a missing layer.
    Damaged,
}

pub(super) struct LayerSizes {
    dir: PathBuf,
    /// When each layer was last found intact.
    checked: Mutex<BTreeMap<PathBuf, rt::Instant>>,
}

impl LayerSizes {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, checked: Mutex::default() }
    }

    pub(super) fn layer_state(&self, layer: &Path) -> LayerState {
        let checked = || self.checked.lock();
        if !layer.is_dir() {
            return LayerState::Damaged;
        }
        checked().retain(|_, at| rt::now().since(*at) < LAYER_CHECK_INTERVAL);
        if checked().contains_key(layer) {
            return LayerState::Intact;
        }

        let Ok(recorded) = fs::read(self.size_file(layer)) else { return LayerState::Unknown };
        if recorded != size_of_tree(layer).as_bytes() {
            return LayerState::Damaged;
        }
        checked().insert(layer.to_owned(), rt::now());
        LayerState::Intact
    }

    /// Moves an unpacked layer into the store, unless another image with this layer was faster.
    pub(super) fn commit_layer(&self, new: &Path, layer: &Path) -> Result<(), ImageError> {
        const OPERATION: &str = "move a layer into the image store";
        let lock = File::open(&self.dir).cannot(OPERATION)?;
        lock.lock().cannot(OPERATION)?;
        if self.layer_state(layer) == LayerState::Intact {
            return Ok(());
        }

        if layer.exists() {
            // Containers may have mounted it. It is collected together with its replacement.
            let aside = layer.with_extension(format!("{:016x}", rt::random()));
            durable::rename(layer, &aside).cannot(OPERATION)?;
        }
        durable::write(&self.size_file(layer), size_of_tree(new).as_bytes(), Readers::All)
            .cannot(OPERATION)?;
        Ok(durable::commit(new, layer).cannot(OPERATION)?)
    }

    /// Makes `layer` count as damaged if its content differs from that of the fresh copy `new`.
    pub(super) fn compare(&self, new: &Path, layer: &Path) -> Result<(), ImageError> {
        if checksum_of_tree(new) != checksum_of_tree(layer) {
            durable::write(&self.size_file(layer), b"damaged\n", Readers::All)
                .cannot("mark a layer as damaged")?;
            self.checked.lock().remove(layer);
        }
        Ok(())
    }

    fn size_file(&self, layer: &Path) -> PathBuf {
        self.dir.join(layer.file_name().unwrap_or_default())
    }
}

fn size_of_tree(root: &Path) -> String {
    let size = crate::disk_usage::lengths(root);
    format!("{} files, {} bytes\n", size.inodes, size.bytes)
}

/// The sum of 32 bits of each file's digest.
fn checksum_of_tree(root: &Path) -> u64 {
    let of_file = |path: &Path, meta: &fs::Metadata| {
        let digest = meta.is_file().then(|| digest_of_file(path).ok()).flatten();
        digest.and_then(|text| u64::from_str_radix(&text[text.len() - 8..], 16).ok()).unwrap_or(0)
    };
    crate::disk_usage::measure(root, of_file).bytes
}

pub(super) fn digest_of_file(path: &Path) -> io::Result<String> {
    let mut file = BufReader::new(File::open(path)?);
    let mut digest = Sha256::new();
    while let part @ [_, ..] = file.fill_buf()? {
        let length = part.len();
        digest.update(part);
        file.consume(length);
    }
    Ok(digest_text(&digest.finalize()))
}
