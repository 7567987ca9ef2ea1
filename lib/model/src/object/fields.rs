//! The selectable fields of an object, packed into one allocation.
//!
//! A pod or an Event has about ten fields. As pairs of strings they would take 1 KB, which is four
//! times as much. The packed form exists only in memory, so it may change at any time:
//!
//! ```text
//! field = position:u8 value:text         the path is at this position of COMMON_PATHS
//!       | 255:u8 path:text value:text
//! text  = length:u8 bytes | 255:u8 length:usize bytes
//! ```
use std::fmt;

/// The paths of pods and Events, which are most of the objects of a large cluster. Any other path
/// works too, but each object then stores it.
pub const COMMON_PATHS: [&str; 23] = [
    "spec.hostNetwork",
    "spec.names",
    "spec.nodeName",
    "spec.restartPolicy",
    "spec.schedulerName",
    "spec.serviceAccountName",
    "spec.usage",
    "status.nominatedNodeName",
    "status.phase",
    "status.podIP",
    "status.ready",
    "status.secondaryIP",
    "involvedObject.apiVersion",
    "involvedObject.fieldPath",
    "involvedObject.kind",
    "involvedObject.name",
    "involvedObject.namespace",
    "involvedObject.resourceVersion",
    "involvedObject.uid",
    "reason",
    "reportingComponent",
    "source",
    "type",
];

/// Stands for a position or a length that one byte cannot express.
const ESCAPE: u8 = u8::MAX;
/// The fields of nearly every pod fit into these bytes.
const USUAL_BYTES: usize = 512;

/// A list of paths with their values, in the order in which they were collected.
///
/// # Examples
/// ```
/// use model::object::fields::Fields;
///
/// let fields = Fields::from_iter([("spec.nodeName", "n1"), ("spec.color", "red")]);
/// assert_eq!(fields.get("spec.color"), Some("red"));
/// assert_eq!(fields.get("status.phase"), None);
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Fields(Box<[u8]>);

impl Fields {
    /// Returns the first value at `path`, in time that is linear in the number of fields.
    #[must_use]
    pub fn get(&self, path: &str) -> Option<&str> {
        let (_, value) = self.unpack().find(|(known, _)| *known == path.as_bytes())?;
        Some(as_text(value))
    }

    /// Iterates over the paths and their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.unpack().map(|(path, value)| (as_text(path), as_text(value)))
    }

    /// Counts the fields, in linear time.
    #[must_use]
    pub fn len(&self) -> usize {
        self.unpack().count()
    }

    /// Whether there is no field.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn unpack(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = &*self.0;
        std::iter::from_fn(move || {
            let path = match *rest.split_off_first()? {
                ESCAPE => take_text(&mut rest)?,
                position => COMMON_PATHS[usize::from(position)].as_bytes(),
            };
            Some((path, take_text(&mut rest)?))
        })
    }
}

impl<P: AsRef<str>, V: AsRef<str>> FromIterator<(P, V)> for Fields {
    fn from_iter<I: IntoIterator<Item = (P, V)>>(fields: I) -> Self {
        let mut packed = Vec::new();
        for (path, value) in fields {
            push_field(&mut packed, path.as_ref(), value.as_ref());
        }
        // This copies the bytes, because an allocator need not shrink a block.
        Self(packed.as_slice().into())
    }
}

impl fmt::Debug for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

fn push_field(packed: &mut Vec<u8>, path: &str, value: &str) {
    if packed.is_empty() {
        packed.reserve(USUAL_BYTES);
    }
    match (0..ESCAPE).zip(COMMON_PATHS).find(|(_, common)| *common == path) {
        Some((position, _)) => packed.push(position),
        None => {
            packed.push(ESCAPE);
            push_text(packed, path);
        }
    }
    push_text(packed, value);
}

fn push_text(packed: &mut Vec<u8>, text: &str) {
    let length = u8::try_from(text.len()).unwrap_or(ESCAPE);
    packed.push(length);
    if length == ESCAPE {
        packed.extend_from_slice(&text.len().to_ne_bytes());
    }
    packed.extend_from_slice(text.as_bytes());
}

fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = match *rest.split_off_first()? {
        ESCAPE => usize::from_ne_bytes(rest.split_off(..size_of::<usize>())?.try_into().ok()?),
        length => usize::from(length),
    };
    rest.split_off(..length)
}

fn as_text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).expect("only whole strings are packed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_keep_their_order_and_texts_of_any_length() {
        let texts = [0, 1, 254, 255, 256, 70_000].map(|length| "x".repeat(length));
        let texts = || texts.iter().map(String::as_str).chain(["\u{ff}\0"]);
        let paths = texts().chain(COMMON_PATHS.into_iter().rev());
        let pairs: Vec<_> = paths.flat_map(|path| texts().map(move |text| (path, text))).collect();

        let fields = Fields::from_iter(pairs.iter().copied());
        assert!(fields.iter().eq(pairs.iter().copied()));
        assert_eq!(fields.len(), pairs.len());
        assert_eq!(fields.get("spec.hostNetwork"), Some(""), "the first value counts");
        assert_eq!(fields.get("spec"), None);
    }

    #[test]
    fn a_common_path_takes_one_byte() {
        assert_eq!(Fields::from_iter([("spec.nodeName", "n1")]).0.len(), 4);
    }
}
