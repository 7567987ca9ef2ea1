//! Base64 with padding (RFC 4648, section 4), the encoding of byte fields in JSON.
use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::general_purpose::{GeneralPurpose, PAD};

/// Go's `base64.StdEncoding`, which ignores the unused bits of the last character.
const ENCODING: GeneralPurpose =
    GeneralPurpose::new(&STANDARD, PAD.with_decode_allow_trailing_bits(true));

#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    ENCODING.encode(bytes)
}

/// Returns `None` if `text` is not base64. Line breaks are ignored, as in Go.
#[must_use]
pub fn decode(text: &str) -> Option<Vec<u8>> {
    ENCODING.decode(text.replace(['\n', '\r'], "")).ok()
}

#[cfg(test)]
mod tests {
    use super::{decode, encode};
    use proptest::prelude::*;

    #[test]
    fn rfc_4648_examples_round_trip_and_invalid_text_is_rejected() {
        for (plain, text) in
            [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg==")]
        {
            assert_eq!(
                (encode(plain.as_bytes()).as_str(), decode(text).as_deref()),
                (text, Some(plain.as_bytes()))
            );
        }
        for text in ["Z", "Zg=", "Z===", "====", "Zg==Zg==", "Zm9!", "Zm 9"] {
            assert_eq!(decode(text), None, "{text}");
        }
    }

    #[test]
    fn line_breaks_and_trailing_bits_are_ignored() {
        for text in ["Zm8=\n", "Zm\r\n8=", "Zm8\n=", "Zm9="] {
            assert_eq!(decode(text).as_deref(), Some(&b"fo"[..]), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_round_trip(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            prop_assert_eq!(decode(&encode(&bytes)), Some(bytes));
        }

        #[test]
        fn arbitrary_text_does_not_panic(text in ".{0,40}") {
            let _ = decode(&text);
        }
    }
}
