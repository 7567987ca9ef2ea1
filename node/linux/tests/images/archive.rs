//! Writes layers with any header that tar allows, and images of them.
use node::image::digest_of;
use serde_json::{Value, json};
use tar::EntryType;

/// One entry of a layer.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    kind: EntryType,
    path: String,
    /// The content of a file, or the target of a link.
    data: Vec<u8>,
    mode: u32,
    owner: (u64, u64),
    modified: u64,
    pax: Vec<(String, Vec<u8>)>,
    /// Bytes that replace a part of the header, with their offset.
    patches: Vec<(usize, Vec<u8>)>,
    is_gnu: bool,
}

pub(crate) fn entry(kind: EntryType, path: &str, data: impl AsRef<[u8]>) -> Entry {
    Entry {
        kind,
        path: path.into(),
        data: data.as_ref().into(),
        mode: 0o755,
        owner: (0, 0),
        modified: 1_000_000,
        pax: Vec::new(),
        patches: Vec::new(),
        is_gnu: false,
    }
}

pub(crate) fn file(path: &str, content: impl AsRef<[u8]>) -> Entry {
    entry(EntryType::Regular, path, content)
}

pub(crate) fn directory(path: &str) -> Entry {
    entry(EntryType::Directory, path, "")
}

pub(crate) fn symlink(path: &str, target: &str) -> Entry {
    entry(EntryType::Symlink, path, target)
}

pub(crate) fn hard_link(path: &str, target: &str) -> Entry {
    entry(EntryType::Link, path, target)
}

impl Entry {
    pub(crate) fn mode(self, mode: u32) -> Self {
        Self { mode, ..self }
    }

    pub(crate) fn owner(self, user: u64, group: u64) -> Self {
        Self { owner: (user, group), ..self }
    }

    pub(crate) fn modified(self, modified: u64) -> Self {
        Self { modified, ..self }
    }

    pub(crate) fn gnu(self) -> Self {
        Self { is_gnu: true, ..self }
    }

    pub(crate) fn pax(mut self, key: &str, value: impl AsRef<[u8]>) -> Self {
        self.pax.push((key.into(), value.as_ref().into()));
        self
    }

    pub(crate) fn attribute(self, name: &str, value: impl AsRef<[u8]>) -> Self {
        self.pax(&format!("SCHILY.xattr.{name}"), value)
    }

    pub(crate) fn patch(mut self, offset: usize, bytes: impl AsRef<[u8]>) -> Self {
        self.patches.push((offset, bytes.as_ref().into()));
        self
    }

    fn write(&self, out: &mut Vec<u8>) {
        let is_link = matches!(self.kind, EntryType::Link | EntryType::Symlink);
        let (link, content) =
            if is_link { (&self.data[..], &[][..]) } else { (&[][..], &self.data[..]) };
        let mut header =
            if self.is_gnu { tar::Header::new_gnu() } else { tar::Header::new_ustar() };
        let mut pax = self.pax.clone();
        let names = [
            (self.path.as_bytes(), 0, "path", EntryType::GNULongName),
            (link, 157, "linkpath", EntryType::GNULongLink),
        ];
        for (name, offset, key, long) in names {
            if name.len() <= 100 {
                header.as_mut_bytes()[offset..][..name.len()].copy_from_slice(name);
            } else if self.is_gnu {
                entry(long, "././@LongLink", name).gnu().write(out);
            } else {
                pax.push((key.into(), name.into()));
            }
        }
        if !pax.is_empty() {
            let records: Vec<_> = pax.iter().map(|(key, value)| record(key, value)).collect();
            entry(EntryType::XHeader, "PaxHeader", records.concat()).write(out);
        }

        header.set_entry_type(self.kind);
        header.set_size(content.len() as u64);
        header.set_mode(self.mode);
        header.set_uid(self.owner.0);
        header.set_gid(self.owner.1);
        header.set_mtime(self.modified);
        for (offset, bytes) in &self.patches {
            header.as_mut_bytes()[*offset..][..bytes.len()].copy_from_slice(bytes);
        }
        header.set_cksum();
        out.extend(header.as_bytes());
        out.extend_from_slice(content);
        out.resize(out.len().next_multiple_of(512), 0);
    }
}

/// A PAX record. Its length counts its own digits.
pub(crate) fn record(key: &str, value: &[u8]) -> Vec<u8> {
    let rest = key.len() + value.len() + 3;
    let length = rest + (rest + rest.to_string().len()).to_string().len();
    [format!("{length} {key}=").as_bytes(), value, b"\n"].concat()
}

pub(crate) fn layer(entries: &[Entry]) -> Vec<u8> {
    let mut out = Vec::new();
    for entry in entries {
        entry.write(&mut out);
    }
    out.extend([0; 1_024]);
    out
}

/// An OCI image layout that is being written.
#[derive(Default)]
pub(crate) struct Layout {
    blobs: std::collections::BTreeMap<String, Vec<u8>>,
    manifests: Vec<Value>,
}

impl Layout {
    /// Adds a layer, and returns its descriptor.
    pub(crate) fn layer(&mut self, bytes: Vec<u8>) -> Value {
        self.blob("layer.v1.tar", bytes)
    }

    /// Adds an image with the descriptors of `layers`, lowest first.
    pub(crate) fn image(&mut self, name: &str, config: &Value, layers: &[Value]) {
        let diff_ids: Vec<&Value> = layers.iter().map(|layer| &layer["digest"]).collect();
        let config = json!({
            "architecture": rt::process::architecture(), "os": "linux", "config": config,
            "rootfs": {"type": "layers", "diff_ids": diff_ids},
        });
        let manifest = json!({
            "schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": self.blob("config.v1+json", config.to_string().into()), "layers": layers,
        });
        let mut descriptor = self.blob("manifest.v1+json", manifest.to_string().into());
        descriptor["annotations"] = json!({"io.containerd.image.name": name});
        self.manifests.push(descriptor);
    }

    pub(crate) fn into_tar(self) -> Vec<u8> {
        let index = json!({"schemaVersion": 2, "manifests": self.manifests});
        let mut entries = vec![
            file("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#),
            file("index.json", index.to_string()),
        ];
        entries.extend(self.blobs.iter().map(|(path, bytes)| file(path, bytes)));
        layer(&entries)
    }

    fn blob(&mut self, kind: &str, bytes: Vec<u8>) -> Value {
        let digest = digest_of(&bytes);
        let descriptor = json!({
            "mediaType": format!("application/vnd.oci.image.{kind}"),
            "digest": digest, "size": bytes.len(),
        });
        self.blobs.insert(format!("blobs/{}", digest.replace(':', "/")), bytes);
        descriptor
    }
}
