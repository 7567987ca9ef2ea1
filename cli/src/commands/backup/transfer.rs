//! Fetches the content of a volume's files from its node, several pieces at a time.
use super::node_client::NodeClient;
use super::repository::unusable;
use super::staging::{FetchedFile, Staging};
use crate::failure::Failure;
use crate::output;
use futures::StreamExt as _;
use messages::volume_copy::{CopyStep, FileEntry, FilePiece};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::time::Duration;

const BATCH_BYTES: u64 = 2 << 20;
const BATCH_PIECES: usize = 1_000;
const BATCHES_IN_FLIGHT: usize = 4;
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// Tells the user now and then how far the files of a claim have come.
pub(super) struct ByteProgress {
    subject: String,
    done: u64,
    total: u64,
    shown: rt::Instant,
}

/// The file whose pieces are arriving.
struct OpenFile {
    file: File,
    place: PathBuf,
    hasher: blake3::Hasher,
}

impl ByteProgress {
    pub(super) fn new(subject: String, total: u64) -> Self {
        Self { subject, done: 0, total, shown: rt::now() }
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.done += bytes as u64;
        if rt::now().since(self.shown) >= PROGRESS_EVERY {
            let [done, total] = [self.done, self.total].map(|bytes| bytes / 1_000_000);
            output::remark(&format!("{}: {done} of {total} MB", self.subject));
            self.shown = rt::now();
        }
    }
}

/// Gives `staging` the regular files among `entries` that `is_wanted` chooses. Returns their size.
pub(super) async fn fetch(
    (node, copy): (&NodeClient, u32),
    entries: &[FileEntry],
    is_wanted: impl Fn(&Staging, &FileEntry) -> bool,
    (staging, claim): (&mut Staging, &str),
) -> Result<u64, Failure> {
    let positions = 0..entries.len();
    let wanted = Vec::from_iter(
        positions.filter(|at| entries[*at].is_file() && is_wanted(staging, &entries[*at])),
    );
    let total = wanted.iter().fold(0, |sum: u64, at| sum.saturating_add(entries[*at].size));
    let mut progress = ByteProgress::new(format!("fetching {claim}"), total);

    let sizes = Vec::from_iter(wanted.iter().map(|at| (*at, entries[*at].size)));
    let client = node.clone();
    let requests = batches(sizes).map(move |pieces| {
        let client = client.clone();
        rt::spawn("volume's files", async move {
            let bytes = client.send(CopyStep::Read { copy, pieces: pieces.clone() }).await;
            (pieces, bytes)
        })
    });
    let mut answers = futures::stream::iter(requests).buffered(BATCHES_IN_FLIGHT).boxed();
    let mut open = None;
    while let Some(answer) = answers.next().await {
        let (pieces, bytes) = answer.expect("a request does not panic");
        let bytes = bytes?;
        let mut rest = &bytes[..];
        for piece in pieces {
            let content = rest.split_off(..piece.bytes as usize);
            let content = content.ok_or_else(|| node.invalid(&"it is too short"))?;
            store(&mut open, &entries[piece.entry], piece, content, staging)
                .map_err(|error| unusable(staging.dir(), &error))?;
        }
        progress.add(bytes.len());
    }
    Ok(total)
}

/// Divides files, each given by its position and size, into requests. An empty one has a piece too.
fn batches(files: Vec<(usize, u64)>) -> impl Iterator<Item = Vec<FilePiece>> + Send {
    let mut pieces = files.into_iter().flat_map(|(entry, size)| {
        let offsets = (0..size.max(1)).step_by(BATCH_BYTES as usize);
        offsets.map(move |offset| FilePiece {
            entry,
            offset,
            bytes: BATCH_BYTES.min(size - offset),
        })
    });
    std::iter::from_fn(move || {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && batch.len() < BATCH_PIECES
            && let Some(piece) = pieces.next()
        {
            bytes += piece.bytes;
            batch.push(piece);
        }
        (!batch.is_empty()).then_some(batch)
    })
}

fn store(
    open: &mut Option<OpenFile>,
    entry: &FileEntry,
    piece: FilePiece,
    content: &[u8],
    staging: &mut Staging,
) -> io::Result<()> {
    let mut current = match open.take() {
        Some(current) => current,
        None => {
            let place = staging.new_place();
            OpenFile { file: File::create_new(&place)?, place, hasher: blake3::Hasher::new() }
        }
    };
    current.hasher.update(content);
    // The holes of a sparse file stay holes.
    let is_hole = is_zeros(content);
    if !is_hole {
        current.file.write_all_at(content, piece.offset)?;
    }
    if piece.offset + piece.bytes < entry.size {
        *open = Some(current);
        return Ok(());
    }
    if is_hole {
        current.file.set_len(entry.size)?;
    }
    let blake3 = current.hasher.finalize().to_string();
    staging
        .add(&entry.path, FetchedFile { place: current.place, stamp: entry.stamp.clone(), blake3 })
}

pub(super) fn is_zeros(content: &[u8]) -> bool {
    static ZEROS: [u8; 4_096] = [0; 4_096];
    content.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()])
}
