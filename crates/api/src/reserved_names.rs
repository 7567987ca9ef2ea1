//! Names that only Rutter itself gives. A certificate with such a name, got through a CertificateSigningRequest, could be taken for one of a
//! member of the quorum; a Secret with such a key would be a join token.

/// Begins the user name of every member's certificate.
pub const MEMBER_PREFIX: &str = "system:rutter:member:";
/// The server name that every member proves over link.
pub const MEMBER_SERVER_NAME: &str = "member.rutter";
/// The name of a join token's Secret in kube-system is this and the token's id; `JOIN_TOKEN_HASH` is the key of its hash there.
pub const JOIN_TOKEN_PREFIX: &str = "bootstrap-token-";
pub const JOIN_TOKEN_HASH: &str = "secret-hash";
/// The extended key usage of the certificates that node agents get over link, which no CertificateSigningRequest can ask for. Over HTTPS they
/// make no Node: a machine whose Node was deleted would come back without a new token.
pub const AGENT_PURPOSE: [u64; 3] = [2, 25, 6_039_418_275_530_921_767];
/// User and group names of Rutter's own components begin so.
const PREFIX: &[u8] = b"system:rutter:";

/// Whether an X.509 name (DER) holds a reserved user or group name, in any of its attributes and in any of ASN.1's string types: those with
/// two or four bytes a character have zeros in between.
#[must_use]
pub fn in_subject(der: &[u8]) -> bool {
    let text: Vec<u8> = der.iter().filter(|byte| **byte != 0).map(u8::to_ascii_lowercase).collect();
    text.windows(PREFIX.len()).any(|part| part == PREFIX)
}

/// Whether a certificate for this DNS name would be good for a member's server name.
#[must_use]
pub fn is_member_host(name: &str) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    name == MEMBER_SERVER_NAME || name.strip_prefix('*') == MEMBER_SERVER_NAME.strip_prefix("member")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_names_are_found_in_every_form() {
        let wide: Vec<u8> = "system:rutter:member:m1".bytes().flat_map(|byte| [0, byte]).collect();
        for reserved in [b"\x0c\x17system:rutter:member:m1".as_slice(), b"x System:Rutter:x", &wide] {
            assert!(in_subject(reserved), "{reserved:?}");
        }
        for free in [b"".as_slice(), b"system:node:rutter", b"rutter", b"system:rutterer"] {
            assert!(!in_subject(free), "{free:?}");
        }
        assert!(["member.rutter", "Member.RUTTER.", "*.rutter"].into_iter().all(is_member_host));
        assert!(!["rutter", "member.rutter.example.com", "*.r", "*.example.com", "n1"].into_iter().any(is_member_host));
    }
}
