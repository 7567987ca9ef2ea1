//! The steps with which a backup copies the files of a volume from its node, and back to one.
//!
//! A copy has two rounds. The client lists the volume and reads the files that it lacks, while the
//! pods run. Then the node pauses the pods, and keeps what has changed since the list. The client
//! reads those files too, and then has the volume as it was during the pause.
//!
//! Each step can be repeated. `copy` is a random number that the client chooses.
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The most bytes that one `Read` asks for.
pub const READ_BYTES_MAX: u64 = 8 << 20;
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CopyStep {
    /// Answered by the `VolumeState` of this PersistentVolume.
    Examine { volume: Value },
    /// Begins a copy of this PersistentVolume.
    List { copy: u32, volume: Value },
    /// Answered by the next `FileEntry`s of the newest list, or by none after the last.
    Entries { copy: u32, from: usize },
    /// Answered by the bytes of the pieces. Those of a file that has changed are zeros, and
    /// `Capture` keeps that file.
    Read { copy: u32, pieces: Vec<FilePiece> },
    /// Lists these volumes again, at one instant. Answered by the milliseconds of the pause.
    Capture { copies: Vec<u32> },
    /// Frees what the node keeps for the copy.
    End { copy: u32 },
    /// Adds files to the next directory of this PersistentVolume, parents first.
    Put { copy: u32, volume: Value, parts: Vec<FilePart> },
    /// Gives the volume that directory, if it has none.
    Commit { copy: u32 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum VolumeState {
    Present,
    /// The node has never had its files.
    Missing,
    /// The node has had its directory, which may be on a disk that is not mounted.
    Unavailable,
}

/// A file, directory, link or device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FileEntry {
    /// From the volume's directory, which has the empty path. See [`encode`].
    pub path: String,
    /// The type and the permissions, as in stat(2).
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// 0 for all but regular files.
    pub size: u64,
    /// Seconds since the epoch, and nanoseconds.
    pub modified: (i64, i64),
    /// The target of a symbolic link, or an earlier path of the same regular file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device: Option<u64>,
    /// The extended attributes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// Changes with each write. It is `None` for a file that was written just before the first
    /// list, whose next write may not show, and in the second list for one that was captured.
    pub stamp: Option<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FilePiece {
    /// The position of the file in the newest list.
    pub entry: usize,
    pub offset: u64,
    pub bytes: u64,
}

/// An entry with some of its content. What no part has is zeros.
#[derive(Debug, Serialize, Deserialize)]
pub struct FilePart {
    pub entry: FileEntry,
    pub offset: u64,
    /// In base64.
    pub content: String,
}

impl FileEntry {
    #[must_use]
    pub fn is_file(&self) -> bool {
        self.has_type(0o100_000)
    }

    #[must_use]
    pub fn is_dir(&self) -> bool {
        self.has_type(0o040_000)
    }

    #[must_use]
    pub fn is_symlink(&self) -> bool {
        self.has_type(0o120_000)
    }

    fn has_type(&self, bits: u32) -> bool {
        self.mode & 0o170_000 == bits
    }
}

/// Writes bytes, such as the name of a file, as text. Each has one form.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    percent_encode(bytes, ESCAPED).to_string()
}

#[must_use]
pub fn decode(text: &str) -> Vec<u8> {
    percent_decode_str(text).collect()
}

/// Returns the path of the directory that has the entry at `path`. `None` for the volume's own,
/// and for a path that `encode` does not write, or that could lead elsewhere.
#[must_use]
pub fn parent(path: &str) -> Option<&str> {
    let is_name = |name: &str| !matches!(name, "" | "." | "..");
    let is_plain = path.split('/').all(is_name) && encode(&decode(path)) == path;
    is_plain.then(|| path.rsplit_once('/').map_or("", |(parent, _)| parent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_path_has_a_parent() {
        let odd = encode(b"a b/100%\n\xff");
        assert_eq!((parent(&odd), decode(&odd)), (Some("a b"), b"a b/100%\n\xff".to_vec()));
        assert_eq!(parent("file"), Some(""));
        for path in ["", "/etc", "a/../b", "a//b", "%2E%2E/b", "a%2Fb"] {
            assert_eq!(parent(path), None, "{path}");
        }
    }
}
