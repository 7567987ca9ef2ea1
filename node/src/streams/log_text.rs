//! Decodes a CRI log into plain text: joins partial records and applies the client's options. Pure.
use crate::limits::LOG_JOIN_MAX;
use model::revision::Millis;

#[derive(Clone, Debug, Default)]
pub(super) struct LogOptions {
    /// Older lines are left out.
    pub(super) since: Option<Millis>,
    pub(super) timestamps: bool,
    /// `limitBytes`.
    pub(super) limit: Option<u64>,
    /// The number of leading lines to skip.
    pub(super) skip: u64,
    /// The most lines to decode after the skipped ones.
    pub(super) lines: Option<u64>,
}

/// Decodes records from chunks of any size.
#[derive(Debug, Default)]
pub(super) struct LogDecoder {
    options: LogOptions,
    /// Input after the last newline.
    rest: Vec<u8>,
    /// An oversized record is being skipped.
    skipping: bool,
    /// Unfinished lines of stdout and stderr.
    unfinished: [Option<Line>; 2],
}

#[derive(Debug)]
struct Line {
    stamp: Vec<u8>,
    text: Vec<u8>,
    /// The start of the line was already sent.
    begun: bool,
}

struct Record<'a> {
    stamp: &'a [u8],
    is_stderr: bool,
    full: bool,
    text: &'a [u8],
}

/// Decodes a part of a log into lines with their times. Records that are cut off are left out.
pub(crate) fn stamped_lines(part: &[u8]) -> String {
    let mut text = Vec::new();
    LogDecoder::new(LogOptions { timestamps: true, ..LogOptions::default() }).take(part, &mut text);
    String::from_utf8_lossy_owned(text)
}

impl LogDecoder {
    pub(super) fn new(options: LogOptions) -> Self {
        Self { options, ..Self::default() }
    }

    /// Returns whether the limit of bytes or lines is reached.
    pub(super) fn full(&self) -> bool {
        self.options.limit == Some(0) || self.options.lines == Some(0)
    }

    /// Decodes the next chunk and appends the text to `out`.
    pub(super) fn take(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let Some(piece) = piece.strip_suffix(b"\n") else {
                self.rest.extend_from_slice(piece);
                if self.rest.len() > LOG_JOIN_MAX {
                    self.rest.clear();
                    self.skipping = true;
                }
                continue;
            };
            if self.rest.is_empty() {
                self.record(piece, out);
            } else {
                let mut whole = std::mem::take(&mut self.rest);
                whole.extend_from_slice(piece);
                self.record(&whole, out);
            }
        }
    }

    /// Flushes unfinished lines at the end of the log.
    pub(super) fn end(&mut self, out: &mut Vec<u8>) {
        for side in 0..2 {
            if let Some(line) = self.unfinished[side].take() {
                self.put(line, false, out);
            }
        }
    }

    /// Decodes one record. A partial record waits for the rest of its line, up to `LOG_JOIN_MAX`.
    fn record(&mut self, line: &[u8], out: &mut Vec<u8>) {
        // Skip the rest of an oversized record.
        let skipping = std::mem::take(&mut self.skipping);
        if skipping || self.full() {
            return;
        }
        let Some(record) = parse_record(line) else { return };
        if self.options.skip > 0 {
            self.options.skip -= u64::from(record.full);
            return;
        }
        if let Some(lines) = &mut self.options.lines {
            *lines -= u64::from(record.full);
        }
        if self.options.since.is_some_and(|since| is_older(record.stamp, since)) {
            return;
        }
        let fresh = || Line { stamp: record.stamp.to_vec(), text: Vec::new(), begun: false };
        let side = usize::from(record.is_stderr);
        let mut line = self.unfinished[side].take().unwrap_or_else(fresh);
        line.text.extend_from_slice(record.text);
        if record.full {
            self.put(line, true, out);
        } else if line.text.len() < LOG_JOIN_MAX {
            self.unfinished[side] = Some(line);
        } else {
            let stamp = line.stamp.clone();
            self.put(line, false, out);
            self.unfinished[side] = Some(Line { stamp, text: Vec::new(), begun: true });
        }
    }

    fn put(&mut self, line: Line, full: bool, out: &mut Vec<u8>) {
        let before = out.len();
        if self.options.timestamps && !line.begun {
            out.extend_from_slice(&line.stamp);
            out.push(b' ');
        }
        out.extend_from_slice(&line.text);
        if full {
            out.push(b'\n');
        }
        if let Some(left) = &mut self.options.limit {
            let remaining = usize::try_from(*left).unwrap_or(usize::MAX);
            out.truncate(before.saturating_add(remaining));
            *left -= (out.len() - before) as u64;
        }
    }
}

/// Counts the lines of a log from chunks of any size.
#[derive(Debug, Default)]
pub(super) struct LineCounter {
    whole: u64,
    /// The last record is partial.
    open: bool,
    /// The start of an incomplete record.
    rest: Vec<u8>,
}

impl LineCounter {
    pub(super) fn take(&mut self, bytes: &[u8]) {
        /// Enough of a record to see its tag.
        const BEGINNING: usize = 128;
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let remaining = BEGINNING.saturating_sub(self.rest.len());
            self.rest.extend_from_slice(&piece[..piece.len().min(remaining)]);
            if piece.last() == Some(&b'\n') {
                if let Some(record) =
                    parse_record(self.rest.strip_suffix(b"\n").unwrap_or(&self.rest))
                {
                    self.whole += u64::from(record.full);
                    self.open = !record.full;
                }
                self.rest.clear();
            }
        }
    }

    /// Includes an unterminated last line.
    pub(super) fn count(&self) -> u64 {
        self.whole + u64::from(self.open)
    }
}

/// Parses `TIMESTAMP stdout F text`.
fn parse_record(line: &[u8]) -> Option<Record<'_>> {
    let cut = |bytes: &'_ [u8]| -> Option<usize> { bytes.iter().position(|byte| *byte == b' ') };
    let at = cut(line).filter(|at| *at > 0)?;
    let stamp = &line[..at];
    let rest = &line[at + 1..];
    let at = cut(rest)?;
    let is_stderr = match &rest[..at] {
        b"stdout" => false,
        b"stderr" => true,
        _ => return None,
    };
    let rest = &rest[at + 1..];
    let (tags, text) = match cut(rest) {
        Some(at) => (&rest[..at], &rest[at + 1..]),
        None => (rest, &rest[rest.len()..]),
    };
    let full = match tags.split(|byte| *byte == b':').next() {
        Some(b"F") => true,
        Some(b"P") => false,
        _ => return None,
    };
    Some(Record { stamp, is_stderr, full, text })
}

fn is_older(stamp: &[u8], since: Millis) -> bool {
    std::str::from_utf8(stamp).ok().and_then(Millis::parse).is_some_and(|stamp| stamp < since)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "\
2024-01-01T00:00:00.000000000Z stdout F one
2024-01-01T00:00:01.000000000Z stdout P tw
2024-01-01T00:00:01.500000000Z stderr F oops
not a record
2024-01-01T00:00:02.000000000Z stdout F o
2024-01-01T02:00:03.000000000+02:00 stderr F:x three  spaces 
2024-01-01T00:00:04.000000000Z stdout F 
2024-01-01T00:00:05.000000000Z stdout F
2024-01-01T00:00:06.000000000Z stdout P open
";

    fn read_in(pieces: usize, options: &LogOptions) -> String {
        let mut text = LogDecoder::new(options.clone());
        let mut out = Vec::new();
        LOG.as_bytes().chunks(pieces).for_each(|piece| text.take(piece, &mut out));
        text.end(&mut out);
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn log_options_select_the_decoded_text() {
        let at = Millis::parse;
        let none = LogOptions::default;
        let table = [
            (none(), "one\noops\ntwo\nthree  spaces \n\n\nopen"),
            (LogOptions { skip: 3, ..none() }, "three  spaces \n\n\nopen"),
            (
                LogOptions { skip: 4, timestamps: true, limit: Some(40), ..none() },
                "2024-01-01T00:00:04.000000000Z \n2024-01-",
            ),
            (LogOptions { skip: 6, ..none() }, "open"),
            (LogOptions { skip: 1, lines: Some(2), ..none() }, "oops\ntwo\n"),
            (LogOptions { skip: 6, lines: Some(1), ..none() }, "open"),
            (LogOptions { lines: Some(0), ..none() }, ""),
            (LogOptions { skip: 99, ..none() }, ""),
            (LogOptions { limit: Some(5), ..none() }, "one\no"),
            (LogOptions { limit: Some(0), ..none() }, ""),
            (
                LogOptions { since: at("2024-01-01T00:00:03Z"), ..none() },
                "three  spaces \n\n\nopen",
            ),
            (
                LogOptions { since: at("2024-01-01T00:00:05Z"), timestamps: true, ..none() },
                "2024-01-01T00:00:05.000000000Z \n2024-01-01T00:00:06.000000000Z open",
            ),
        ];
        for (options, expected) in table {
            for pieces in [1, 7, 50, 10_000] {
                assert_eq!(
                    read_in(pieces, &options),
                    expected,
                    "{options:?} in pieces of {pieces}"
                );
            }
        }
        for pieces in [1, 7, 10_000] {
            let mut lines = LineCounter::default();
            LOG.as_bytes().chunks(pieces).for_each(|piece| lines.take(piece));
            assert_eq!(lines.count(), 7, "in pieces of {pieces}");
        }
    }

    #[test]
    fn long_lines_are_joined_and_endless_ones_pass_through() {
        let piece = "x".repeat(16 * 1024);
        let record = |tag: &str| format!("2024-01-01T00:00:00Z stdout {tag} {piece}\n");
        let pieces = LOG_JOIN_MAX / piece.len() + 2;
        let options = LogOptions { timestamps: true, ..LogOptions::default() };
        let mut text = LogDecoder::new(options);
        let mut out = Vec::new();
        for _ in 1..pieces {
            text.take(record("P").as_bytes(), &mut out);
        }
        assert!(!out.is_empty(), "it does not wait for ever");
        text.take(record("F").as_bytes(), &mut out);
        assert_eq!(out.len(), "2024-01-01T00:00:00Z ".len() + pieces * piece.len() + 1);
        // An oversized record is skipped, and decoding resumes after it.
        let before = out.len();
        text.take(&vec![b'y'; LOG_JOIN_MAX + 1], &mut out);
        text.take(b"yy\n2024-01-01T00:00:00Z stdout F z\n", &mut out);
        assert_eq!(&out[before..], b"2024-01-01T00:00:00Z z\n");
    }
}
