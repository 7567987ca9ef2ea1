//! The layer stacks of the comparison with containerd. Each is a list of layers, lowest first.
use super::archive::{Entry, directory, entry, file, hard_link, layer, record, symlink};
use std::collections::BTreeMap;
use tar::EntryType;

/// `cap_dac_override,cap_fowner=ep`, whose mask is a line break.
const CAPABILITY: [u8; 20] = [1, 0, 0, 2, b'\n', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// An access control list that gives user 7 all rights.
const ACCESS_LIST: &[u8] = b"\x02\0\0\0\x01\0\x07\0\xff\xff\xff\xff\x02\0\x07\0\x07\0\0\0\
    \x04\0\x05\0\xff\xff\xff\xff\x10\0\x07\0\xff\xff\xff\xff\x20\0\x05\0\xff\xff\xff\xff";

/// Offsets in a tar header.
const UID: usize = 108;
const SIZE: usize = 124;
const MTIME: usize = 136;
const TYPE: usize = 156;
const MAGIC: usize = 257;
const DEVICE: usize = 329;
const PREFIX: usize = 345;

/// Every format and field of a header.
pub(super) fn headers() -> Vec<Vec<u8>> {
    let long = format!("{}/{}", "d".repeat(200), "n".repeat(255));
    let mut sparse_map = b"2\n0\n2\n9000\n3\n".to_vec();
    sparse_map.resize(512, 0);
    let entries = layer(&[
        directory("./").mode(0o700).owner(5, 5),
        entry(EntryType::XGlobalHeader, "pax_global_header", record("uid", b"9")),
        file("/absolute", "a"),
        file("../../above", "b"),
        file("./dots/x/..//./y", "c"),
        file("slash/", ""),
        file("old-directory/", "").patch(TYPE, [0]),
        file("v7", "d").patch(TYPE, [0]).patch(MAGIC, [0; 8]),
        file("name", "e").patch(PREFIX, "ustar/prefix"),
        file("name", "f").gnu().patch(PREFIX, "gnu/prefix"),
        file(&format!("pax/{long}"), "g"),
        file(&format!("gnu/{long}"), "h").gnu(),
        symlink("pax-symlink", &long),
        hard_link("gnu-link", &format!("gnu/{long}")).gnu(),
        file("ignored", "i").pax("path", "line\nbreak ü"),
        file("pax-size", "jjj").pax("size", "3").patch(SIZE, [0; 12]),
        directory("with-size").patch(SIZE, "00000010000"),
        file("empty-numbers", "").patch(UID, [0; 16]).patch(MTIME, [0; 12]),
        file("binary-owner", "").gnu().owner(3_000_000, 2_000_000_000),
        file("pax-owner", "").pax("uid", "3000001").pax("gid", "").pax("uname", "root").owner(1, 2),
        file("nanoseconds", "").pax("mtime", "1234.0567890129").pax("atime", "99"),
        file("before-1970", "").pax("mtime", "-5.5"),
        file("binary-time", "").gnu().patch(MTIME, [0xff; 12]),
        file("far-future", "").pax("mtime", "99999999999"),
        file("setuid", "").mode(0o106_755).owner(3, 4),
        file("capability", "").attribute("security.capability", CAPABILITY).owner(3, 4),
        file("access-list", "").attribute("system.posix_acl_access", ACCESS_LIST).mode(0o640),
        directory("inherits").attribute("system.posix_acl_default", ACCESS_LIST),
        file("inherits/unlisted/file", "").mode(0o600),
        file("attributes", "").attribute("user.empty", "").attribute("unknown.name", "v"),
        directory("bin").attribute("trusted.overlay.opaque", "y"),
        symlink("symlink-attribute", "x").attribute("user.a", "v").owner(6, 7).modified(8),
        file("GNUSparseFile.0/x", [&sparse_map[..], b"kklll"].concat())
            .pax("GNU.sparse.major", "1")
            .pax("GNU.sparse.minor", "0")
            .pax("GNU.sparse.name", "sparse-1.0")
            .pax("GNU.sparse.realsize", "10000"),
        file("sparse-0.1", "mmn")
            .pax("GNU.sparse.size", "700")
            .pax("GNU.sparse.numblocks", "2")
            .pax("GNU.sparse.map", "5,2,600,1"),
    ]);
    let mut without_end = layer(&[file("last", "o")]);
    without_end.truncate(513);
    vec![entries, without_end, Vec::new()]
}

/// How a layer changes those below it.
pub(super) fn changes() -> Vec<Vec<u8>> {
    let lowest = [
        directory("tmp").mode(0o1777),
        directory("home/app").mode(0o2750).owner(1_000, 1_001).attribute("user.a", "v"),
        directory("usr/lib").mode(0o711),
        symlink("lib", "usr/lib"),
        file("lib/through-symlink", ""),
        symlink("dangling", "/../created/by/symlink"),
        file("dangling/file", ""),
        file("links/a", "shared").attribute("security.capability", CAPABILITY),
        hard_link("links/b", "/links/a").mode(0o600).owner(1, 2),
        hard_link("links/symlink", "lib"),
        file("deleted/file", ""),
        file("opaque/hidden", ""),
        directory("opaque/inner").mode(0o700),
        file("recreated/old", ""),
        file("to-file/old", ""),
        file("to-directory", ""),
    ];
    let upper = [
        file("tmp/note", ""),
        file("home/app/unlisted/settings", ""),
        file("lib/hides-symlink", ""),
        file("links/.wh.a", ""),
        file(".wh.deleted", ""),
        file("opaque/inner/before-marker", ""),
        file("opaque/.wh..wh..opq", ""),
        file(".wh.recreated", ""),
        directory("recreated"),
        file("to-file", ""),
        file("to-directory/new", ""),
        file("only-whiteout/.wh.nothing", ""),
        file(".wh..wh..opq", ""),
        file(".wh..wh.plnk/1", ""),
    ];
    vec![layer(&lowest), layer(&upper), layer(&[file("deleted/again", "")])]
}

/// 126 layers, some of them repeated.
pub(super) fn many() -> Vec<Vec<u8>> {
    let step = |number: usize| match number % 3 {
        0 => layer(&[]),
        1 => layer(&[file("last", (number % 2).to_string())]),
        _ => layer(&[file(&format!("steps/{number}"), "")]),
    };
    (0..126).map(step).collect()
}

/// Random layers that change few paths many times, in each of `trees` directories.
pub(super) fn generated(seed: u64, trees: usize) -> Vec<Vec<u8>> {
    let mut generator = Generator { state: seed, written: BTreeMap::new() };
    let mut layers = vec![Vec::new(); 5];
    for tree in 0..trees {
        for entries in &mut layers {
            generator.written.clear();
            for _ in 0..generator.below(12) {
                entries.extend(generator.entry(&format!("tree{tree}")));
            }
        }
    }
    layers.iter().map(|entries| layer(entries)).collect()
}

struct Generator {
    state: u64,
    /// The types of the paths that the current layer has so far.
    written: BTreeMap<String, EntryType>,
}

impl Generator {
    fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.state >> 33) as usize % bound
    }

    fn choose<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// The next entry of a layer, or `None` if containerd would refuse the one that was drawn.
    fn entry(&mut self, tree: &str) -> Option<Entry> {
        use EntryType::{Block, Char, Directory, Fifo, Link, Regular, Symlink};
        let parent = format!("{tree}{}", self.choose(&["", "/a", "/b", "/a/x", "/a/y", "/b/x"]));
        let is_top = parent == tree;
        let name = self.choose(if is_top { &["a", "b", "c"] } else { &["x", "y", "z"] });
        let path = format!("{parent}/{name}");
        if self.written.get(&parent).is_some_and(|kind| *kind != Directory) {
            return None;
        }

        let inner = format!("{path}/");
        let exists = self.written.keys().any(|other| *other == path || other.starts_with(&inner));
        let (kind, made) = match self.below(10) {
            0 => {
                // The time of an unlisted directory without content is a known difference.
                self.written.keys().find(|other| other.starts_with(&parent))?;
                return Some(file(&format!("{parent}/.wh..wh..opq"), ""));
            }
            // containerd refuses an unlisted directory below what is a file in a lower layer.
            _ if is_top => (Directory, directory(&path)),
            1 if exists => return None,
            1 => {
                self.written.insert(path, Char);
                return Some(file(&format!("{parent}/.wh.{name}"), ""));
            }
            2 | 3 => (Directory, directory(&path)),
            4 => (Symlink, symlink(&path, self.choose(&["/nowhere", "../b", "/bin"]))),
            5 => {
                let kind = self.choose(&[Fifo, Char, Block]);
                (kind, entry(kind, &path, "").patch(DEVICE, "0000001\u{0}0000403"))
            }
            6 => {
                let is_target = |(other, kind): &(&String, &EntryType)| {
                    **kind == Regular && **other != path && !other.starts_with(&inner)
                };
                (Link, hard_link(&path, self.written.iter().find(is_target)?.0))
            }
            _ => (Regular, file(&path, self.below(1_000).to_string())),
        };
        if kind != Directory {
            // containerd sets the times of a layer's directories last, and needs them all for that.
            let is_replaced = |other: &String| *other == path || other.starts_with(&inner);
            if self.written.iter().any(|(other, kind)| *kind == Directory && is_replaced(other)) {
                return None;
            }
            self.written.retain(|other, _| !other.starts_with(&inner));
        }
        self.written.insert(path, kind);
        Some(self.with_attributes(made))
    }

    fn with_attributes(&mut self, entry: Entry) -> Entry {
        let entry = entry
            .mode(self.choose(&[0, 0o644, 0o750, 0o1777, 0o2775, 0o4711]))
            .owner(self.choose(&[0, 1, 1_000]), self.choose(&[0, 2, 65_534]))
            .modified(self.below(1_000_000) as u64);
        match self.below(5) {
            0 => entry.attribute("user.a", self.below(10).to_string()),
            1 => entry.attribute("security.capability", CAPABILITY),
            2 => entry.gnu(),
            _ => entry,
        }
    }
}
