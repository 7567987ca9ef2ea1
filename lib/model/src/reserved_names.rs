//! Names reserved for Rutter. A CertificateSigningRequest with such a name could impersonate a
//! member, and a Secret with such a key would look like a join token.

/// The prefix of the user name in a member's certificate.
pub const MEMBER_PREFIX: &str = "system:rutter:member:";
/// The TLS server name of every member on link sessions.
pub const MEMBER_SERVER_NAME: &str = "member.rutter";
/// A join token's Secret in kube-system is named with this prefix and the token's id.
pub const JOIN_TOKEN_PREFIX: &str = "bootstrap-token-";
/// The key of the token's hash in that Secret's data.
pub const JOIN_TOKEN_HASH: &str = "secret-hash";
/// The field of a stored Secret that has the id of its key. No client sees it or can write it.
pub const SEALED_WITH: &str = "sealedWith";
/// The extended key usage of certificates that node agents get over link. A
/// CertificateSigningRequest cannot request it. Such a certificate cannot create a Node over HTTPS;
/// otherwise a deleted node could return without a new token.
pub const AGENT_PURPOSE: [u64; 3] = [2, 25, 6_039_418_275_530_921_767];
/// The prefix of the user and group names of Rutter's components.
const PREFIX: &[u8] = b"system:rutter:";

/// Whether any attribute of an X.509 name (DER) contains a reserved name. Zero bytes are ignored,
/// to cover ASN.1 string types with two or four bytes per character.
#[must_use]
pub fn in_subject(der: &[u8]) -> bool {
    let text: Vec<u8> = der.iter().filter(|byte| **byte != 0).map(u8::to_ascii_lowercase).collect();
    text.windows(PREFIX.len()).any(|part| part == PREFIX)
}

/// Whether a certificate for this DNS name would be valid for a member's server name.
#[must_use]
pub fn is_member_host(name: &str) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    name == MEMBER_SERVER_NAME
        || name.strip_prefix('*') == MEMBER_SERVER_NAME.strip_prefix("member")
}

/// The variable that lists the API servers as `host:port,...` for a container that runs as a plain
/// process, because cluster IPs do not work there.
pub const API_SERVERS_VARIABLE: &str = "RUTTER_API_SERVERS";

/// Returns the variable that names the directory of the volume with the mount path `target`, for a
/// container that runs as a plain process.
#[must_use]
pub fn mount_variable(target: &str) -> String {
    let name = target.trim_matches('/').replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("RUTTER_MOUNT_{}", name.to_ascii_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_names_are_found_in_every_form() {
        let wide: Vec<u8> = "system:rutter:member:m1".bytes().flat_map(|byte| [0, byte]).collect();
        for reserved in [b"\x0c\x17system:rutter:member:m1".as_slice(), b"x System:Rutter:x", &wide]
        {
            assert!(in_subject(reserved), "{reserved:?}");
        }
        for free in [b"".as_slice(), b"system:node:rutter", b"rutter", b"system:rutterer"] {
            assert!(!in_subject(free), "{free:?}");
        }
        assert!(["member.rutter", "Member.RUTTER.", "*.rutter"].into_iter().all(is_member_host));
        assert!(
            !["rutter", "member.rutter.example.com", "*.r", "*.example.com", "n1"]
                .into_iter()
                .any(is_member_host)
        );
    }
}
