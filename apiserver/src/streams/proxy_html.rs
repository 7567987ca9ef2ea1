//! Rewrites the links in proxied HTML pages and redirects so that they stay under the proxy path
//! (apimachinery's `util/proxy`). Only start tags are parsed; all other bytes pass through.
use crate::limits::{GZIP_CHUNK_BYTES, TAG_BYTES_MAX};
use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use futures::stream::{self, Stream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::io::{self, Write as _};
use std::ops::Range;

/// Attributes that hold a link, in any tag.
const LINKS: [&str; 15] = [
    "action",
    "background",
    "cite",
    "classid",
    "codebase",
    "data",
    "formaction",
    "href",
    "icon",
    "longdesc",
    "manifest",
    "poster",
    "profile",
    "src",
    "usemap",
];
/// Raw text elements and their end tags.
const RAW_TEXT_ELEMENTS: [(&str, &str); 4] = [
    ("script", "</script"),
    ("style", "</style"),
    ("textarea", "</textarea"),
    ("title", "</title"),
];
const COMMENT: &str = "<!--";

/// The location of a proxied pod as the client sees it.
#[derive(Clone, Debug)]
pub(super) struct ProxyBase {
    /// The proxy path: `/api/v1/namespaces/default/pods/p/proxy`.
    pub path: String,
    /// Host names that the pod may use in links to itself.
    pub hosts: Vec<String>,
}

impl ProxyBase {
    /// Moves `link` under the proxy path. `None` if it is relative, external, or already there.
    pub fn rewrite(&self, link: &str) -> Option<String> {
        let whole =
            link.split_once("//").filter(|(scheme, _)| matches!(*scheme, "" | "http:" | "https:"));
        let path = match whole {
            Some((_, rest)) => {
                let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
                self.hosts.iter().any(|own| own.eq_ignore_ascii_case(host)).then_some(path)?
            }
            None if link.starts_with('/') => link,
            None => return None,
        };
        let below = path.strip_prefix(self.path.as_str());
        if below.is_some_and(|below| below.is_empty() || below.starts_with(['/', '?', '#'])) {
            return None;
        }
        let slash = if path.starts_with('/') { "" } else { "/" };
        Some(format!("{}{slash}{path}", self.path))
    }
}

/// Rewrites the links of a streamed page. With `gzip` the input is compressed; the output never is.
/// An error of the input is passed on, and invalid gzip data becomes one.
pub(super) fn rewrite_page(
    base: ProxyBase,
    gzip: bool,
    chunks: impl Stream<Item = io::Result<Bytes>>,
) -> impl Stream<Item = io::Result<Bytes>> {
    let decoder = gzip.then(|| MultiGzDecoder::new(Vec::new()));
    let mut page =
        PageRewriter { base, decoder, has_begun: false, pending: Vec::new(), until: None };
    // Use small steps: gzip data can expand a thousandfold.
    let small = |chunk: Bytes| {
        let ends = (0..chunk.len())
            .step_by(GZIP_CHUNK_BYTES)
            .map(|from| from..chunk.len().min(from + GZIP_CHUNK_BYTES));
        stream::iter(ends.map(|range| io::Result::Ok(chunk.slice(range))).collect::<Vec<_>>())
    };
    let chunks = chunks.map_ok(small).try_flatten().map_ok(Some).chain(stream::iter([Ok(None)]));
    let read = chunks.map(move |chunk| page.read(chunk?.as_deref()).map(Bytes::from));
    read.try_filter(|chunk| std::future::ready(!chunk.is_empty()))
}

/// Parser state that is carried from one chunk to the next.
struct PageRewriter {
    base: ProxyBase,
    decoder: Option<MultiGzDecoder<Vec<u8>>>,
    /// Whether any input has arrived.
    has_begun: bool,
    /// An incomplete tag from the previous chunk.
    pending: Vec<u8>,
    /// The terminator of the current comment or raw text element.
    until: Option<&'static str>,
}

impl PageRewriter {
    /// Consumes a chunk (`None` at the end of the page) and returns the output that is ready.
    fn read(&mut self, chunk: Option<&[u8]>) -> io::Result<Vec<u8>> {
        self.has_begun |= chunk.is_some();
        match &mut self.decoder {
            Some(decoder) => {
                match chunk {
                    Some(chunk) => decoder.write_all(chunk)?,
                    None if self.has_begun => decoder.try_finish()?,
                    // The response to a HEAD names its encoding, but has no body.
                    None => {}
                }
                self.pending.append(decoder.get_mut());
            }
            None => self.pending.extend_from_slice(chunk.unwrap_or_default()),
        }
        let pending = std::mem::take(&mut self.pending);
        let mut out = Vec::with_capacity(pending.len());
        let mut at = 0;
        while let Some(read) = pending
            .get(at..)
            .filter(|rest| !rest.is_empty())
            .and_then(|rest| self.part(rest, &mut out))
        {
            at += read;
        }
        let rest = &pending[at..];
        if chunk.is_none() || rest.len() > TAG_BYTES_MAX {
            out.extend_from_slice(rest);
        } else {
            self.pending = rest.to_vec();
        }
        Ok(out)
    }

    /// Outputs the first token of `text` and returns its length; `None` if more input is needed.
    fn part(&mut self, text: &[u8], out: &mut Vec<u8>) -> Option<usize> {
        let (part, length) = match self.until {
            Some(end) => match text
                .windows(end.len())
                .position(|found| found.eq_ignore_ascii_case(end.as_bytes()))
            {
                Some(at) => {
                    self.until = None;
                    (&text[..at], at)
                }
                // The last bytes may be the start of the terminator.
                None => {
                    let sure = text.len().checked_sub(end.len() - 1).filter(|sure| *sure > 0)?;
                    (&text[..sure], sure)
                }
            },
            None => match text.iter().position(|byte| *byte == b'<') {
                Some(0) => return self.tag(text, out),
                at => {
                    let length = at.unwrap_or(text.len());
                    (&text[..length], length)
                }
            },
        };
        out.extend_from_slice(part);
        Some(length)
    }

    /// Handles a token that starts with `<`.
    fn tag(&mut self, text: &[u8], out: &mut Vec<u8>) -> Option<usize> {
        if text.starts_with(COMMENT.as_bytes()) {
            self.until = Some("-->");
            out.extend_from_slice(COMMENT.as_bytes());
            return Some(COMMENT.len());
        }
        if COMMENT.as_bytes().starts_with(text) {
            return None;
        }
        if !text[1].is_ascii_alphabetic() {
            out.push(b'<');
            return Some(1);
        }
        let (end, attributes) = start_tag(text)?;
        let mut passed = 0;
        for (name, value) in attributes {
            let links =
                LINKS.iter().any(|link| text[name.clone()].eq_ignore_ascii_case(link.as_bytes()));
            let link = str::from_utf8(&text[value.clone()]).ok().filter(|_| links);
            if let Some(rewritten) = link.and_then(|link| self.base.rewrite(link.trim())) {
                out.extend_from_slice(&text[passed..value.start]);
                out.extend_from_slice(rewritten.as_bytes());
                passed = value.end;
            }
        }
        out.extend_from_slice(&text[passed..end]);
        let name =
            text[1..end].split(|byte| !byte.is_ascii_alphanumeric()).next().unwrap_or_default();
        let plain = RAW_TEXT_ELEMENTS
            .iter()
            .find(|(element, _)| name.eq_ignore_ascii_case(element.as_bytes()));
        self.until = plain.map(|(_, end)| *end);
        Some(end)
    }
}

/// Parses the start tag at the beginning of `text`. Returns its end and the ranges of its attribute
/// names and values; `None` if it is incomplete.
fn start_tag(text: &[u8]) -> Option<(usize, Vec<(Range<usize>, Range<usize>)>)> {
    let next = |from: usize, is: &dyn Fn(u8) -> bool| {
        text[from..].iter().position(|byte| is(*byte)).map(|at| from + at)
    };
    let no_space = |byte: u8| !byte.is_ascii_whitespace();
    let mut found = Vec::new();
    let mut at = next(1, &|byte| byte.is_ascii_whitespace() || matches!(byte, b'/' | b'>'))?;
    loop {
        at = next(at, &|byte| no_space(byte) && byte != b'/')?;
        if text[at] == b'>' {
            return Some((at + 1, found));
        }
        let name = at..next(at + 1, &|byte| {
            byte.is_ascii_whitespace() || matches!(byte, b'/' | b'>' | b'=')
        })?;
        at = next(name.end, &no_space)?;
        if text[at] != b'=' {
            continue;
        }
        at = next(at + 1, &no_space)?;
        let quote = text[at];
        let value = if matches!(quote, b'"' | b'\'') {
            at + 1..next(at + 1, &|byte| byte == quote)?
        } else {
            at..next(at, &|byte| byte.is_ascii_whitespace() || byte == b'>')?
        };
        at = if matches!(quote, b'"' | b'\'') { value.end + 1 } else { value.end };
        found.push((name, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    fn base() -> ProxyBase {
        ProxyBase { path: "/p/proxy".into(), hosts: vec!["pod:80".into(), "api:6443".into()] }
    }

    #[test]
    fn links_to_the_pod_are_rewritten_to_the_proxy() {
        let table = [
            ("/x?a=b", Some("/p/proxy/x?a=b")),
            ("/", Some("/p/proxy/")),
            ("http://pod:80/x", Some("/p/proxy/x")),
            ("https://api:6443", Some("/p/proxy/")),
            ("//POD:80?a", Some("/p/proxy/?a")),
            ("/a//b", Some("/p/proxy/a//b")),
            ("/p/proxyx", Some("/p/proxy/p/proxyx")),
            ("/p/proxy/x", None),
            ("x/y", None),
            ("#x", None),
            ("http://other/x", None),
            ("mailto://pod:80/", None),
        ];
        for (link, want) in table {
            assert_eq!(base().rewrite(link).as_deref(), want, "{link}");
        }
    }

    const PAGE: &str = "<!DOCTYPE html><title></a href='/t'></title><A class=x HREF=\"/a\">1 < \
        2</a><a href='b'><img alt='>' src=/i.png>\
        <!-- <a href=\"/c\"> --><script src='/s.js'>if (a<b) x='<a href=\"/d\">'</SCRIPT><a \
        title=\"/t\" href = '/e' >ü</a><a href=\"/f";
    const REWRITTEN: &str = "<!DOCTYPE html><title></a href='/t'></title><A class=x \
        HREF=\"/p/proxy/a\">1 < 2</a><a href='b'><img alt='>' src=/p/proxy/i.png>\
        <!-- <a href=\"/c\"> --><script src='/p/proxy/s.js'>if (a<b) x='<a \
        href=\"/d\">'</SCRIPT><a title=\"/t\" href = '/p/proxy/e' >ü</a><a href=\"/f";

    /// Rewrites a page that arrives in chunks of `size` bytes.
    fn rewritten(bytes: &[u8], gzip: bool, size: usize) -> String {
        let chunks: Vec<Bytes> = bytes.chunks(size).map(Bytes::copy_from_slice).collect();
        let rewritten = rewrite_page(base(), gzip, stream::iter(chunks).map(Ok))
            .map(|chunk| chunk.expect("the page is valid"))
            .collect::<Vec<_>>()
            .now_or_never()
            .expect("the stream is always ready");
        String::from_utf8(rewritten.concat()).expect("text")
    }

    #[test]
    fn only_links_change_for_any_chunking() {
        let mut compressed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::new(1));
        compressed.write_all(PAGE.as_bytes()).expect("written");
        let compressed = compressed.finish().expect("compressed");
        for size in [1, 2, 7, 64, 10_000] {
            assert_eq!(
                rewritten(PAGE.as_bytes(), false, size),
                REWRITTEN,
                "{size} bytes at a time"
            );
            assert_eq!(
                rewritten(&compressed, true, size),
                REWRITTEN,
                "{size} compressed bytes at a time"
            );
        }
        let endless = format!("<a {}", "x ".repeat(TAG_BYTES_MAX));
        assert_eq!(rewritten(endless.as_bytes(), false, 4_096), endless);
    }

    #[tokio::test]
    async fn a_compressed_page_may_be_absent_but_not_truncated() {
        let mut compressed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::new(1));
        compressed.write_all(PAGE.as_bytes()).expect("written");
        let half = Bytes::from(compressed.finish().expect("compressed")).slice(..50);
        let page = rewrite_page(base(), true, stream::iter([Ok(half)]));
        assert!(page.try_collect::<Vec<_>>().await.is_err());
        assert_eq!(rewritten(&[], true, 1), "");
    }

    proptest::proptest! {
        #[test]
        fn a_page_without_links_is_unchanged(text in "[<>/!a=\"' -]{0,40}", size in 1..9_usize) {
            let nowhere = ProxyBase { path: String::new(), hosts: Vec::new() };
            let chunks: Vec<Bytes> =
                text.as_bytes().chunks(size).map(Bytes::copy_from_slice).collect();
            let rewritten = rewrite_page(nowhere, false, stream::iter(chunks).map(Ok))
                .map(|chunk| chunk.expect("the page is valid"))
                .collect::<Vec<_>>()
                .now_or_never()
                .expect("the stream is always ready");
            proptest::prop_assert_eq!(rewritten.concat(), text.as_bytes());
        }
    }
}
