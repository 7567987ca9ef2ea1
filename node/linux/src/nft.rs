//! Runs `nft -f -`: one process for each transaction.
use crate::nfnetlink::{self, name_attribute};
use model::ip_family::IpFamily;
use nix::libc;
use node::network::nft::NftError;
use std::borrow::Cow;
use std::net::IpAddr;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;

/// Marks a connection's first packet for masquerading, with the same bit as kube-proxy.
pub(crate) const MARK: &str = "meta mark set meta mark or 0x4000";

// The numbers of `linux/netfilter/nf_tables.h`, in the subsystem 10.
const NFT_MSG_GETTABLE: u16 = 0xa01;
const NFT_MSG_GETCHAIN: u16 = 0xa04;
/// The table's name in a request for a table, a chain or rules.
pub(crate) const NFTA_TABLE: u16 = 1;
const NFTA_CHAIN_NAME: u16 = 3;

/// How long one transaction may take, and that long again for each `SCRIPT_BYTES_PER_TIMEOUT`.
const TIMEOUT: Duration = Duration::from_secs(20);
const SCRIPT_BYTES_PER_TIMEOUT: usize = 1 << 20;

/// Accepts IPv6's neighbour discovery, which passes the hooks that ARP does not. A packet that a
/// router has forwarded has a lower hop limit.
pub(crate) const NEIGHBOUR_DISCOVERY: &str =
    "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } ip6 hoplimit 255 accept";

/// The name of the family in tables and in matches, as in `ip6 saddr`.
pub(crate) fn keyword(family: IpFamily) -> &'static str {
    match family {
        IpFamily::Ipv4 => "ip",
        IpFamily::Ipv6 => "ip6",
    }
}

/// The type of the family's addresses in sets and maps.
pub(crate) fn address_type(family: IpFamily) -> &'static str {
    match family {
        IpFamily::Ipv4 => "ipv4_addr",
        IpFamily::Ipv6 => "ipv6_addr",
    }
}

/// An address as part of the name of a chain or a set, which cannot have a colon.
pub(crate) fn address_name(address: IpAddr) -> String {
    address.to_string().replace(':', "_")
}

/// The script that deletes a table, whether or not it exists.
pub(crate) fn delete_table(family: IpFamily, table: &str) -> String {
    let ip = keyword(family);
    format!("add table {ip} {table}\ndelete table {ip} {table}\n")
}

/// The sysctl of br_netfilter that passes the family's bridged packets through netfilter.
pub(crate) fn bridge_sysctl(family: IpFamily) -> String {
    format!("/proc/sys/net/bridge/bridge-nf-call-{}tables", keyword(family))
}

/// Whether the family's bridged packets pass netfilter. The sysctl needs br_netfilter.
pub(crate) fn filters_bridges(family: IpFamily) -> bool {
    std::fs::read_to_string(bridge_sysctl(family)).is_ok_and(|value| value.trim() == "1")
}

/// Lets the kernel check `script`, which changes nothing.
///
/// # Errors
/// If [`apply`] would fail.
pub(crate) async fn check(script: &str) -> Result<(), NftError> {
    run(&["--check", "-f", "-"], script).await
}

/// Applies `text` atomically.
///
/// # Errors
/// If nft fails, times out or is not installed.
pub(crate) async fn apply(text: &str) -> Result<(), NftError> {
    let script = without_needless_deletions(text, table_exists);
    if script.trim().is_empty() {
        return Ok(());
    }
    run(&["-f", "-"], &script).await
}

/// Leaves out the deletions with which `script` begins, if their tables are missing. After any
/// deletion, nft waits for the kernel's readers, which takes four times as long as the rest.
fn without_needless_deletions(script: &str, exists: impl Fn(&str, &str) -> bool) -> Cow<'_, str> {
    let mut rest = script;
    let mut creations = String::new();
    while let Some((addition, after)) = rest.split_once('\n')
        && let Some((deletion, after)) = after.split_once('\n')
        && let Some(name) = addition.strip_prefix("add table ")
        && deletion.trim_start().strip_prefix("delete table ") == Some(name)
        && name.split_once(' ').is_some_and(|(family, table)| !exists(family, table))
    {
        rest = after;
        // This fails if a transaction that was cancelled has written the table meanwhile.
        if rest.contains(name) {
            creations += &format!("create table {name}\n");
        }
    }
    if creations.is_empty() { rest.into() } else { (creations + rest).into() }
}

async fn run(arguments: &[&str], text: &str) -> Result<(), NftError> {
    let mut command = tokio::process::Command::new("nft");
    command
        .args(arguments)
        .env("LC_ALL", "C")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let mut child = command.spawn().map_err(NftError::Start)?;
    let work = async {
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(text.as_bytes()).await?;
        }
        child.wait_with_output().await
    };
    let periods = u32::try_from(1 + text.len() / SCRIPT_BYTES_PER_TIMEOUT).unwrap_or(u32::MAX);
    match rt::timeout(TIMEOUT * periods, work).await {
        None => Err(NftError::TimedOut),
        Some(Err(error)) => Err(NftError::Pipe(error)),
        Some(Ok(output)) if output.status.success() => Ok(()),
        Some(Ok(output)) => {
            let stderr: String =
                String::from_utf8_lossy(&output.stderr).chars().take(500).collect();
            tracing::debug!(%stderr, "nft has rejected a script");
            Err(NftError::Rejected { output: causes(&stderr) })
        }
    }
}

/// Returns nft's errors without the rules that it quotes and the chains that it suggests. They have
/// the names of every tenant's Services, and the error becomes an Event.
fn causes(stderr: &str) -> String {
    let mut lines = stderr.lines();
    // The first line is always a message, even if it lacks the word. A quoted rule never has it.
    let messages = lines.next().into_iter().chain(lines.filter(|line| line.contains("Error: ")));
    let causes: Vec<&str> =
        messages.filter_map(|message| message.split("; did you mean").next()).collect();
    causes.join("; ")
}

/// Applies a script that deletes rules, for a caller that must go on after a failure.
pub(crate) async fn remove_or_warn(script: &str) {
    if let Err(error) = apply(script).await
        && !is_unavailable(&error)
    {
        tracing::warn!(%error, "cannot remove nftables rules; they stay in effect");
    }
}

/// Whether the program, the kernel's support or the right is missing, so that the agent cannot have
/// written such rules either.
pub(crate) fn is_unavailable(error: &NftError) -> bool {
    const CAUSES: [&str; 3] = ["not supported", "not permitted", "No such file"];
    match error {
        NftError::Start(error) => error.kind() == std::io::ErrorKind::NotFound,
        // The program has exited before it read the script, as it does without netlink.
        NftError::Pipe(error) => error.kind() == std::io::ErrorKind::BrokenPipe,
        NftError::Rejected { output } => CAUSES.iter().any(|cause| output.contains(cause)),
        NftError::TimedOut => false,
    }
}

/// Whether the table exists. Returns true if the kernel cannot say: the next write reports that.
pub(crate) fn table_exists(family: &str, table: &str) -> bool {
    kernel_has(family, NFT_MSG_GETTABLE, &name_attribute(NFTA_TABLE, table))
}

/// Like `table_exists`, for one chain of the table.
pub(crate) fn chain_exists(family: &str, table: &str, chain: &str) -> bool {
    let names = [name_attribute(NFTA_TABLE, table), name_attribute(NFTA_CHAIN_NAME, chain)];
    kernel_has(family, NFT_MSG_GETCHAIN, &names.concat())
}

/// Asks the kernel itself, because an idle node repeats this, and each run of nft takes some
/// milliseconds.
fn kernel_has(family: &str, request: u16, names: &[u8]) -> bool {
    let family = match family {
        "ip" => libc::NFPROTO_IPV4,
        "ip6" => libc::NFPROTO_IPV6,
        "inet" => libc::NFPROTO_INET,
        "bridge" => libc::NFPROTO_BRIDGE,
        "netdev" => libc::NFPROTO_NETDEV,
        _ => unreachable!("no table of the family {family} is checked"),
    };
    let answer = nfnetlink::open().and_then(|socket| {
        nfnetlink::send(&socket, family, request, libc::NLM_F_ACK, names)?;
        nfnetlink::receive(&socket, &mut [0; 4_096], |_| {})
    });
    !answer.is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

/// The output of a command that lists something; `None` if it fails.
pub(crate) async fn list(arguments: &[&str]) -> Option<String> {
    let mut command = tokio::process::Command::new("nft");
    command.args(arguments).stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    let output = rt::timeout(TIMEOUT, command.output()).await?.ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The declaration of a set of addresses or ranges, which may overlap.
pub(crate) fn interval_set(family: IpFamily, ranges: impl IntoIterator<Item: ToString>) -> String {
    let kind = format!("type {}; flags interval; auto-merge;", address_type(family));
    let ranges: Vec<String> = ranges.into_iter().map(|range| range.to_string()).collect();
    if ranges.is_empty() {
        return kind;
    }
    format!("{kind} elements = {{ {} }};", ranges.join(", "))
}

/// A table's name for an agent: letters, digits and `_` only.
#[must_use]
pub(crate) fn table(prefix: &str, agent: &str) -> String {
    let name: String =
        agent.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
    format!("{prefix}_{name}")
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_deletion_of_a_missing_table_is_left_out() {
        let delete = |table: &str| format!("add table ip {table}\ndelete table ip {table}\n");
        for (script, expected) in [
            (delete("new"), String::new()),
            (delete("old"), delete("old")),
            (delete("new") + &delete("old"), delete("old")),
            (delete("new") + "table ip new {}\n", "create table ip new\ntable ip new {}\n".into()),
        ] {
            let exists = |_: &str, table: &str| table == "old";
            assert_eq!(super::without_needless_deletions(&script, exists), expected);
        }
    }

    #[test]
    fn an_error_names_no_service() {
        let stderr = "/dev/stdin:3:23-36: Error: No such file or directory; did you mean chain \
            'svc_bank_db' in table ip 'rutter'?\nadd rule ip rutter svc_bank_dc accept\n   ^^^^\n\
            /dev/stdin:4:1-9: Error: Could not process rule: Busy\nadd chain svc_bank_x\n^^^^\n";
        assert_eq!(
            super::causes(stderr),
            "/dev/stdin:3:23-36: Error: No such file or directory; \
             /dev/stdin:4:1-9: Error: Could not process rule: Busy"
        );
    }
}
