//! The state of the whole cluster that the log holds, as objects of a reserved resource. The API
//! does not serve them, so no client can read or write them.
//!
//! The object `self` has the cluster's format (etcd: the cluster version). Other state has an
//! object of its own.
use crate::command::{Change, Condition, Write};
use crate::object::facet::Facet;
use crate::object::key::Key;
use crate::object::{Body, BodyError, Object, raw};
use crate::revision::Revision;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt;

/// The storage resource. Its objects have no namespace.
pub const RESOURCE: &str = "clusters.rutter.dev";
/// The name of the object that holds a [`Cluster`].
pub const SELF: &str = "self";
/// The name of the object that marks a copy made by `rutter fork`, which calls no other server.
pub const FORK: &str = "fork";

/// What members may write to the log. It never decreases, and a program that cannot read it cannot
/// be a member. A record's version is the number of the format that introduced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Format(pub u8);

impl Format {
    /// Records hold whole objects. It is read, and no longer written.
    pub const V1: Self = Self(1);
    /// Record version 2, and encrypted Secrets. It stands for a log that names no format.
    pub const V2: Self = Self(2);
    /// Controllers keep their memory in objects of its own, and the names of their Events have the
    /// time. Old files of the log are compressed. Records are those of format 2.
    pub const V3: Self = Self(3);
    /// The highest format that this program reads.
    pub const MAX: Self = Self::V3;
    /// The format of a later program, for tests of upgrades. It changes nothing in the log.
    pub const NEXT: Self = Self(Self::MAX.0 + 1);
}

impl Default for Format {
    fn default() -> Self {
        Self::V2
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The fields of the object `self`. The default stands for a cluster without that object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// A leader raises it to format 3, and `rutter member upgrade` beyond.
    pub format: Format,
    /// Grows with each recovery; 0 before the first.
    pub generation: u64,
    /// The `Entry::floor` of the last recovery. A client that knows a lower revision may know
    /// objects that were lost.
    pub floor: Revision,
}

impl Cluster {
    /// Reads the object `self`.
    #[must_use]
    pub fn of(object: Option<&Object>) -> Self {
        let Some(object) = object else { return Self::default() };
        let mut cluster = Self::default();
        for (name, value) in raw::fields(&object.bytes) {
            let number = || str::from_utf8(value).ok().and_then(|text| text.parse::<u64>().ok());
            match name {
                b"format" => {
                    let format = number().and_then(|number| u8::try_from(number).ok());
                    cluster.format = format.map(Format).unwrap_or_default();
                }
                b"generation" => cluster.generation = number().unwrap_or(0),
                b"floor" => cluster.floor = Revision(number().unwrap_or(0)),
                _ => {}
            }
        }
        cluster
    }

    /// Returns the write that replaces `current`, the object `self`, with these fields.
    #[must_use]
    pub fn write(self, current: Option<&Object>) -> Write {
        let Self { format, generation, floor } = self;
        let fields = json!({"format": format, "generation": generation, "floor": floor});
        write(SELF, fields, current).expect("three numbers are a valid object")
    }
}

/// Returns the key of the object `name`.
#[must_use]
pub fn key(name: &str) -> Key {
    Key::new(RESOURCE, "", name)
}

/// Returns the write that gives the object `name` the top-level `fields`, on the condition that it
/// is still `current`.
///
/// # Errors
/// If `fields` is not a JSON object, or is too large.
pub fn write(name: &str, mut fields: Value, current: Option<&Object>) -> Result<Write, BodyError> {
    let object = fields.as_object_mut().ok_or(BodyError::NotAnObject)?;
    object.insert("apiVersion".into(), "rutter.dev/v1".into());
    object.insert("kind".into(), "Cluster".into());
    object.insert("metadata".into(), json!({"name": name}));

    let condition =
        current.map_or(Condition::Absent, |current| Condition::Revision(current.revision));
    Ok(Write {
        key: key(name),
        condition,
        change: Change::Put(Body::new(&fields, Facet::default())?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::Uid;
    use crate::revision::Millis;

    #[test]
    fn the_object_reads_back_and_a_missing_one_has_format_2() {
        let cluster = Cluster { format: Format::V2, generation: 7, floor: Revision(9) };
        let write = cluster.write(None);
        let body = write.change.body().expect("a whole object");
        let object = body.join(write.key, Uid(1), Millis(1), Revision(3));

        assert_eq!(Cluster::of(Some(&object)), cluster);
        assert_eq!(cluster.write(Some(&object)).condition, Condition::Revision(Revision(3)));
        assert_eq!(Cluster::of(None).format, Format::V2);
    }
}
