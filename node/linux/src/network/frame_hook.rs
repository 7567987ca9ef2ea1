//! Where nftables sees the Ethernet frames of pods. One chain in the family `bridge` sees those of
//! all pods. A kernel without that family, such as that of WSL 2, has the hook `ingress` of the
//! family `netdev` instead. That needs a chain for each link, and so a transaction for each pod.
use crate::nft;
use std::sync::OnceLock;

/// The family of the table that checks frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameHook {
    Bridge,
    Netdev,
}

impl FrameHook {
    /// Asks the kernel once.
    pub(super) async fn detect() -> Self {
        static KNOWN: OnceLock<FrameHook> = OnceLock::new();
        if let Some(known) = KNOWN.get() {
            return *known;
        }
        match nft::check("add table bridge rutter_probe\n").await {
            Ok(()) => *KNOWN.get_or_init(|| Self::Bridge),
            Err(error) if nft::is_unavailable(&error) => *KNOWN.get_or_init(|| Self::Netdev),
            // The caller's own transaction reports such an error.
            Err(_) => Self::Bridge,
        }
    }

    pub(super) fn family(self) -> &'static str {
        match self {
            Self::Bridge => "bridge",
            Self::Netdev => "netdev",
        }
    }

    /// The script that deletes the table, whether or not it exists.
    pub(super) fn delete_table(self, table: &str) -> String {
        format!("add table {0} {table}\ndelete table {0} {table}\n", self.family())
    }

    /// The script that sends the frames of pods to the table's chain `check`. `is_of_pod` is a
    /// match for these frames, and `links` are the host's ends of the pods' veth pairs.
    pub(super) fn entrances(self, table: &str, is_of_pod: &str, links: &[String]) -> String {
        match self {
            Self::Bridge => format!(
                "add chain bridge {table} prerouting {{ type filter hook prerouting priority \
                 filter; }}\nadd rule bridge {table} prerouting {is_of_pod} goto check\n"
            ),
            Self::Netdev => links.iter().map(|link| ingress_chain(table, link)).collect(),
        }
    }
}

/// The script that adds or replaces the chain of one link in the family `netdev`.
pub(super) fn ingress_chain(table: &str, link: &str) -> String {
    let chain = ingress_chain_name(table, link);
    format!(
        "add chain {chain} {{ type filter hook ingress device \"{link}\" priority filter; }}\n\
         flush chain {chain}\nadd rule {chain} goto check\n"
    )
}

/// The family, the table and the name of a link's chain.
pub(super) fn ingress_chain_name(table: &str, link: &str) -> String {
    format!("netdev {table} {}", nft::table("from", link))
}
