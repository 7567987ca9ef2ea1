//! Notices damaged layers and blobs. The directory `sizes` has the number of files and bytes with
//! which each layer was unpacked. Reading all their content would delay the start of pods too much.
//!
//! So a changed byte in a file of the right size is found only by `rutter image load`, which
//! compares the content.
use super::hasher::Hasher;
use crate::context::Context as _;
use crate::limits::LAYER_CHECK_INTERVAL;
use node::image::ImageError;
use parking_lot::Mutex;
use rt::durable::{self, Readers};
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

    /// Moves unpacked layers into the store, each from the first path to the second, unless another
    /// image with that layer was faster.
    pub(super) fn commit_layers(&self, moves: &[(&Path, &Path)]) -> Result<(), ImageError> {
        const OPERATION: &str = "move a layer into the image store";
        if moves.is_empty() {
            return Ok(());
        }
        let lock = File::open(&self.dir).cannot(OPERATION)?;
        lock.lock().cannot(OPERATION)?;
        let mut moves = moves.to_vec();
        moves.retain(|(_, layer)| self.layer_state(layer) != LayerState::Intact);

        for (new, layer) in &moves {
            if layer.exists() {
                // Containers may have mounted it. It is collected together with its replacement.
                let aside = layer.with_extension(format!("{:016x}", rt::random()));
                durable::rename(layer, &aside).cannot(OPERATION)?;
            }
            // Nothing reads the size of a layer that does not exist yet.
            fs::write(self.size_file(layer), size_of_tree(new)).cannot(OPERATION)?;
        }

        // The commit of a directory syncs its whole file system, and so all layers and sizes.
        let Some(((new, layer), others)) = moves.split_first() else { return Ok(()) };
        durable::commit(new, layer).cannot(OPERATION)?;
        for (new, layer) in others {
            durable::rename(new, layer).cannot(OPERATION)?;
        }

        // They were just measured, so the first container need not do that again.
        self.checked.lock().extend(moves.iter().map(|(_, layer)| (layer.to_path_buf(), rt::now())));
        Ok(())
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
    let mut hasher = Hasher::new();
    while let part @ [_, ..] = file.fill_buf()? {
        let length = part.len();
        hasher.update(part);
        file.consume(length);
    }
    Ok(hasher.digest())
}
