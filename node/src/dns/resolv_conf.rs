//! Reads a machine's `resolv.conf` (resolv.conf(5); kubelet: `parseResolvConf`). Pure.
use crate::runtime::Dns;

/// Returns the name servers, search domains and options. Like a kubelet, it ignores all other
/// keywords, also the obsolete `domain`.
#[must_use]
pub fn parse(text: &str) -> Dns {
    let mut dns = Dns::default();
    for line in text.lines() {
        let without_comment = line.split(['#', ';']).next().unwrap_or(line);
        let mut words = without_comment.split_whitespace();
        match words.next() {
            // A line names one server, and resolvers ignore its other words.
            Some("nameserver") => dns.servers.extend(words.next().map(str::to_owned)),
            // The last line wins. systemd-resolved writes `search .` for an empty list, and with
            // that entry musl resolves no name.
            Some("search") => {
                let domains = words.map(|domain| domain.strip_suffix('.').unwrap_or(domain));
                dns.searches =
                    domains.filter(|domain| !domain.is_empty()).map(str::to_owned).collect();
            }
            Some("options") => {
                for option in words {
                    dns.set_option(option.to_owned());
                }
            }
            _ => {}
        }
    }
    dns
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_a_resolver_reads_them() {
        // The expected servers, search domains and options.
        for (text, expected) in [
            ("", "||"),
            (
                "nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch .",
                "127.0.0.53||edns0 trust-ad",
            ),
            ("nameserver 192.0.2.1 # the router\nnameserver ::1 192.0.2.2", "192.0.2.1 ::1||"),
            ("#nameserver 192.0.2.1\n;search a\nnameserver\nnameserver # none", "||"),
            ("nameserver\tfe80::1%eth0\r\nsearch a.test ; b.test\r\n", "fe80::1%eth0|a.test|"),
            ("search a.test\nsearch b.test. . c.test\ndomain d.test", "|b.test c.test|"),
            ("options ndots:2 rotate\noptions ndots:3 # slow", "||rotate ndots:3"),
        ] {
            let Dns { servers, searches, options } = parse(text);
            let found = [servers, searches, options].map(|list| list.join(" ")).join("|");
            assert_eq!(found, expected, "{text:?}");
        }
    }
}
