//! Reads a volume for a backup: first its live files, and then those that were captured.
use super::listing::{ListedFile, ListedVersion, list};
use crate::limits::{FILE_CLOCK_STEP, VOLUME_FREE_BYTES_MIN, VOLUME_PAGE_BYTES, VOLUME_PAUSE_MAX};
use crate::tree::Handle;
use messages::volume_copy::{FileEntry, FilePiece, READ_BYTES_MAX, decode};
use nix::libc::O_TMPFILE;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Each captured file begins at a block, so that a file system can share its blocks.
const BLOCK_BYTES: u64 = 4_096;
/// The clock is read after so much of a captured file.
const PIECE_BYTES: u64 = 32 << 20;

pub(crate) struct OutgoingVolume {
    pub(crate) name: String,
    root: PathBuf,
    /// The directory on whose disk the captured files are.
    spare: PathBuf,
    first: Vec<ListedFile>,
    /// The positions in `first` of the files whose content the client does not have for certain.
    doubtful: Mutex<BTreeSet<usize>>,
    captured: Mutex<Option<Arc<CapturedFiles>>>,
}

struct CapturedFiles {
    files: Vec<ListedFile>,
    /// Where the content of each changed file begins in `content`, by its position in `files`.
    offsets: BTreeMap<usize, u64>,
    content: File,
}

impl OutgoingVolume {
    pub(crate) fn list(name: String, path: &Path, agent_dir: &Path) -> io::Result<Self> {
        let root = path.canonicalize().map_err(|error| {
            io::Error::new(error.kind(), format!("its directory cannot be opened: {error}"))
        })?;
        // A write to a mapped page gives its file a new time only if the page was clean.
        let recent = (rt::wall() - FILE_CLOCK_STEP).0 as i64 / 1_000;
        nix::unistd::syncfs(File::open(&root)?)?;

        let first = list(&root)?;
        let is_recent =
            |file: &ListedFile| file.entry.is_file() && file.version.changed.0 >= recent;
        let doubtful = (0..first.len()).filter(|position| is_recent(&first[*position])).collect();
        // The parent of a static volume may be on the machine's own small disk, or be unwritable.
        let parent = path.parent().filter(|parent| parent.starts_with(agent_dir));
        let spare = parent.unwrap_or(agent_dir).to_owned();
        Ok(Self { name, root, spare, first, doubtful: Mutex::new(doubtful), captured: None.into() })
    }

    pub(crate) fn is_captured(&self) -> bool {
        self.captured.lock().is_some()
    }

    /// The entries of the newest list from this position on, as JSON.
    pub(crate) fn page(&self, from: usize) -> io::Result<Vec<u8>> {
        let captured = self.captured.lock().clone();
        let doubtful = self.doubtful.lock();
        let files = captured.as_ref().map_or(&self.first, |captured| &captured.files);
        let lacks_stamp = |position: &usize| match &captured {
            Some(captured) => captured.offsets.contains_key(position),
            None => doubtful.contains(position),
        };

        let mut page = vec![b'['];
        for (position, ListedFile { entry, version }) in files.iter().enumerate().skip(from) {
            if page.len() > VOLUME_PAGE_BYTES {
                break;
            }
            page.extend((position > from).then_some(b','));
            let stamp = (!lacks_stamp(&position)).then(|| version.stamp());
            serde_json::to_writer(&mut page, &FileEntry { stamp, ..entry.clone() })?;
        }
        page.push(b']');
        Ok(page)
    }

    pub(crate) fn read(&self, pieces: &[FilePiece]) -> io::Result<Vec<u8>> {
        let total = pieces.iter().fold(0, |total: u64, piece| total.saturating_add(piece.bytes));
        if total > READ_BYTES_MAX {
            return Err(ErrorKind::InvalidInput.into());
        }
        let captured = self.captured.lock().clone();
        let mut bytes = vec![0; total as usize];
        let mut rest = &mut bytes[..];
        for piece in pieces {
            let target = rest.split_off_mut(..piece.bytes as usize).expect("it has the total size");
            if let Some(captured) = &captured {
                let begin = captured.offsets.get(&piece.entry).ok_or(ErrorKind::InvalidInput)?;
                captured.content.read_exact_at(target, begin.saturating_add(piece.offset))?;
                continue;
            }
            let listed = self.first.get(piece.entry).ok_or(ErrorKind::InvalidInput)?;
            match self.open(listed)?.map(|file| file.read_exact_at(target, piece.offset)) {
                Some(Ok(())) => {}
                Some(Err(error)) if error.kind() != ErrorKind::UnexpectedEof => {
                    return Err(about(listed, &error));
                }
                // Its path may lead to the same file again later, so its version shows nothing.
                _ => drop(self.doubtful.lock().insert(piece.entry)),
            }
        }
        Ok(bytes)
    }

    /// Whether nothing has changed since the first list. The volume was then as listed at its end.
    pub(crate) fn is_unchanged(&self) -> io::Result<bool> {
        Ok(!self.is_captured()
            && self.doubtful.lock().is_empty()
            && list(&self.root)? == self.first)
    }

    /// Lists the volume again, and keeps the changed files. Returns `false` if one changes again.
    pub(crate) fn capture(&self, deadline: rt::Instant) -> io::Result<bool> {
        self.captured.lock().take();
        let files = list(&self.root)?;
        let mut offsets = BTreeMap::new();
        let mut end = 0;
        for (position, file) in files.iter().enumerate() {
            if file.entry.is_file() && !self.was_read(file) {
                offsets.insert(position, end);
                end += file.entry.size.next_multiple_of(BLOCK_BYTES);
            }
        }
        self.check_space(end)?;

        let mut options = File::options();
        options.read(true).write(true).mode(0o600).custom_flags(O_TMPFILE);
        let mut content = options.open(&self.spare)?;
        for (position, offset) in &offsets {
            let listed = &files[*position];
            let Some(source) = self.open(listed)? else { return Ok(false) };
            content.seek(SeekFrom::Start(*offset))?;
            for begin in (0..listed.entry.size).step_by(PIECE_BYTES as usize) {
                if rt::now() > deadline {
                    return Err(too_slow(end));
                }
                let wanted = PIECE_BYTES.min(listed.entry.size - begin);
                let copied = io::copy(&mut (&source).take(wanted), &mut content);
                if copied.map_err(|error| about(listed, &error))? != wanted {
                    return Ok(false);
                }
            }
        }
        *self.captured.lock() = Some(Arc::new(CapturedFiles { files, offsets, content }));
        Ok(true)
    }

    pub(crate) fn is_as_captured(&self) -> io::Result<bool> {
        let Some(captured) = self.captured.lock().clone() else { return Ok(false) };
        Ok(list(&self.root)? == captured.files)
    }

    /// Whether the client has this version of the file from the first round.
    fn was_read(&self, file: &ListedFile) -> bool {
        let position = self.first.binary_search_by(|first| first.entry.path.cmp(&file.entry.path));
        position.is_ok_and(|position| {
            self.first[position].version == file.version
                && !self.doubtful.lock().contains(&position)
        })
    }

    /// The pods must still be able to write when they go on.
    fn check_space(&self, bytes: u64) -> io::Result<()> {
        let disk = nix::sys::statvfs::statvfs(&self.spare)?;
        let free = disk.blocks_available().saturating_mul(disk.fragment_size());
        if bytes > 0 && bytes + VOLUME_FREE_BYTES_MIN > free / 10 * 9 {
            let megabytes = bytes.div_ceil(1_000_000);
            let what = format!("the node's disk lacks space for {megabytes} MB of changed files");
            return Err(io::Error::new(ErrorKind::StorageFull, what));
        }
        Ok(())
    }

    /// `None` unless the path still leads to the listed version. A pod may have put a link to a
    /// file of the machine there, so the file is examined before it is really opened.
    fn open(&self, listed: &ListedFile) -> io::Result<Option<File>> {
        let path = self.root.join(OsStr::from_bytes(&decode(&listed.entry.path)));
        let handle = Handle::open(&path).ok();
        let handle = handle
            .filter(|one| one.meta.is_file() && ListedVersion::of(&one.meta) == listed.version);
        handle
            .map(|handle| File::open(handle.path()).map_err(|error| about(listed, &error)))
            .transpose()
    }
}

fn too_slow(bytes: u64) -> io::Error {
    let megabytes = bytes.div_ceil(1_000_000);
    let seconds = VOLUME_PAUSE_MAX.as_secs();
    let what = format!("{megabytes} MB of changed files would pause its pods for over {seconds} s");
    io::Error::new(ErrorKind::TimedOut, what)
}

fn about(file: &ListedFile, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", file.entry.path))
}
