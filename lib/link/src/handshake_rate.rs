//! Limits the handshakes on the members' socket. Anyone can choose that socket, and its thread
//! also runs Raft.
use crate::limits::{ADDRESS_HANDSHAKES_A_SECOND, UNCOUNTED_HANDSHAKES_A_SECOND};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// What happens to a new connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Accept,
    /// The peer must first prove its address (RFC 9000, section 8.1.2).
    Retry,
    Refuse,
}

/// The handshakes of the current second.
#[derive(Default)]
pub(crate) struct HandshakeRate {
    began: Option<rt::Instant>,
    total: usize,
    /// Only validated addresses count, so a forged packet cannot use up a member's share.
    by_address: BTreeMap<IpAddr, usize>,
}

impl HandshakeRate {
    pub(crate) fn judge(&mut self, now: rt::Instant, validated: Option<IpAddr>) -> Verdict {
        if self.began.is_none_or(|began| now.since(began).as_secs() >= 1) {
            *self = Self { began: Some(now), ..Self::default() };
        }
        self.total += 1;
        if self.total <= UNCOUNTED_HANDSHAKES_A_SECOND {
            return Verdict::Accept;
        }

        let Some(address) = validated else { return Verdict::Retry };
        let count = self.by_address.entry(rt::fair::address_holder(address)).or_default();
        *count += 1;
        if *count <= ADDRESS_HANDSHAKES_A_SECOND { Verdict::Accept } else { Verdict::Refuse }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_flood_gets_few_handshakes_and_keeps_no_member_out() {
        let mut rate = HandshakeRate::default();
        let now = rt::now();
        let stranger = Some(IpAddr::from([192, 0, 2, 1]));
        let verdicts = (0..1_000).map(|_| rate.judge(now, stranger));
        assert_eq!(verdicts.filter(|verdict| *verdict == Verdict::Accept).count(), 48);

        assert_eq!(rate.judge(now, None), Verdict::Retry);
        assert_eq!(rate.judge(now, Some([192, 0, 2, 2].into())), Verdict::Accept);
        assert_eq!(rate.judge(now.after(Duration::from_secs(1)), stranger), Verdict::Accept);
    }
}
