//! Fuzzes the decoder of log records, the splices in them, and the search for a splice.
use bytes::Bytes;
use model::command::Change;
use model::object::Body;
use model::record;
use model::splice::Splice;

pub fn run(bytes: &[u8]) {
    let body = |text: &[u8]| Body {
        text: Bytes::copy_from_slice(text),
        hole: 0,
        facet: Default::default(),
        identity: None,
    };
    // The first line is an old text, and the rest a new one. They need not be JSON.
    let (old, new) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\n').unwrap_or(0));
    let old = body(old);
    let new = body(new.get(1..).unwrap_or_default());
    assert_eq!(Splice::between(&old, &new).apply(&old), Ok(new));

    let Ok(entry) = record::decode(&Bytes::copy_from_slice(bytes)) else { return };
    let again = record::encode(&entry);
    assert_eq!(record::sets_time(&again), entry.sets_time);
    assert_eq!(record::decode(&again).as_ref(), Ok(&entry));
    for write in entry.commands.iter().flat_map(|command| &command.writes) {
        if let Change::Splice(splice) = &write.change
            && let Ok(result) = splice.apply(&body(bytes))
        {
            assert!(record::write_size(write) >= result.text.len(), "limits count the whole text");
        }
    }
}
