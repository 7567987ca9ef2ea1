//! X.509 subjects with several groups (DER, X.690; RFC 5280). rcgen supports only one value per
//! attribute, so this module replaces the subject of a certificate and signs it again.
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{KeyPair, SigningKey as _};

const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const BIT_STRING: u8 = 0x03;
const UTF8: u8 = 0x0c;
/// The tag of the optional version, the first field of a certificate.
const VERSION: u8 = 0xa0;
/// `commonName` and `organizationName`, as object identifiers.
const COMMON_NAME: [u8; 5] = [0x06, 3, 0x55, 4, 3];
const ORGANIZATION: [u8; 5] = [0x06, 3, 0x55, 4, 10];

/// One value in DER.
#[derive(Clone, Copy)]
struct Element<'a> {
    tag: u8,
    content: &'a [u8],
    whole: &'a [u8],
}

/// Encodes a user and groups as an X.509 name.
pub(crate) fn encode(user: &str, groups: &[String]) -> Vec<u8> {
    let part = |kind: [u8; 5], text: &str| {
        let value = encode_element(UTF8, text.as_bytes());
        encode_element(SET, &encode_element(SEQUENCE, &[&kind[..], &value].concat()))
    };
    let groups = groups.iter().flat_map(|group| part(ORGANIZATION, group));
    encode_element(SEQUENCE, &groups.chain(part(COMMON_NAME, user)).collect::<Vec<u8>>())
}

/// Replaces the subject of a certificate (both DER), signs it again and returns PEM. Returns `None`
/// if parsing or signing fails. A public key after the subject replaces that too.
pub(crate) fn replace_subject(certificate: &[u8], subject: &[u8], key: &KeyPair) -> Option<String> {
    // Version, serial number, algorithm, issuer, validity, subject.
    let subject_index = |fields: &[Element<'_>]| {
        if fields.first().is_some_and(|first| first.tag == VERSION) { 5 } else { 4 }
    };
    Some(pem("CERTIFICATE", &replace_and_sign(certificate, subject_index, subject, key)?))
}

/// Replaces the subject of a certificate request.
#[cfg(test)]
pub(crate) fn replace_request_subject(
    request: &[u8],
    subject: &[u8],
    key: &KeyPair,
) -> Option<String> {
    Some(pem("CERTIFICATE REQUEST", &replace_and_sign(request, |_| 1, subject, key)?))
}

/// Replaces one field of a signed X.509 structure (data, algorithm, signature) with `subject`, and
/// signs the data again.
fn replace_and_sign(
    der: &[u8],
    subject_index: impl Fn(&[Element<'_>]) -> usize,
    subject: &[u8],
    key: &KeyPair,
) -> Option<Vec<u8>> {
    let [thing, algorithm, _] = elements(elements(der)?.first()?.content)?[..] else { return None };
    let fields = elements(thing.content)?;
    let mut parts: Vec<&[u8]> = fields.iter().map(|field| field.whole).collect();
    for (index, new) in (subject_index(&fields)..).zip(elements(subject)?) {
        *parts.get_mut(index)? = new.whole;
    }
    let thing = encode_element(SEQUENCE, &parts.concat());
    let signature = encode_element(BIT_STRING, &[&[0][..], &key.sign(&thing).ok()?].concat());
    Some(encode_element(SEQUENCE, &[&thing, algorithm.whole, &signature].concat()))
}

/// The content of the algorithm of a SubjectPublicKeyInfo.
pub(crate) fn key_algorithm(key: &[u8]) -> Option<&[u8]> {
    Some(elements(elements(key)?.first()?.content)?.first()?.content)
}

/// Splits consecutive DER elements.
fn elements(mut bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut found = Vec::new();
    while let [tag, first, rest @ ..] = bytes {
        let (length, head) = match usize::from(*first) {
            short @ 0..0x80 => (short, 2),
            long => {
                let digits = rest.get(..long - 0x80).filter(|digits| digits.len() <= 4)?;
                (
                    digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)),
                    2 + digits.len(),
                )
            }
        };
        let whole = bytes.get(..head.checked_add(length)?)?;
        found.push(Element { tag: *tag, content: &whole[head..], whole });
        bytes = &bytes[whole.len()..];
    }
    bytes.is_empty().then_some(found)
}

fn encode_element(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut out = vec![tag];
    match u8::try_from(content.len()) {
        Ok(short @ 0..0x80) => out.push(short),
        _ => {
            let length = content.len().to_be_bytes();
            let digits = &length[length.iter().position(|digit| *digit != 0).unwrap_or(0)..];
            out.push(0x80 | u8::try_from(digits.len()).unwrap_or(u8::MAX));
            out.extend_from_slice(digits);
        }
    }
    out.extend_from_slice(content);
    out
}

pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    pem::encode_config(&Pem::new(label, der), config)
}
