//! Turns a DNS query into a response, or decides to forward it. Pure, and takes bounded time for
//! any input.
use node::dns::zone::{Lookup, RecordData, Zone};
use simple_dns::rdata::{A, AAAA, CNAME, NS, OPT, PTR, RData, SOA, SRV, TXT};
use simple_dns::{
    CLASS, Label, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, ResourceRecord, TYPE,
};
use std::net::IpAddr;

/// Seconds for which clients may cache a response.
const TTL: u32 = 5;
/// Size limits of a UDP response in bytes: without EDNS (RFC 1035, 4.2.1), and the largest size
/// that avoids fragmentation (DNS flag day 2020).
const UDP_MIN: usize = 512;
const UDP_MAX: u16 = 1232;
const TCP_MAX: usize = 65_535;
const HEADER_BYTES: usize = 12;
/// The smallest size of a record in bytes.
const RECORD_MIN: usize = 16;
/// The longest CNAME chain that is followed.
const ALIASES_MAX: usize = 8;
/// The most SRV targets whose addresses go into the additional section.
const HOSTS_MAX: usize = 16;

/// How the server handles a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryAction {
    Reply(Vec<u8>),
    /// The name is outside the zone: forward the query unchanged.
    Forward(String),
    /// The name is a CNAME for `target`, which is outside the zone. `merge_response` adds the
    /// upstream response.
    Follow {
        aliases: Vec<(String, RecordData)>,
        target: String,
    },
    /// The message is not a query: ignore it.
    Ignore,
}

/// A parsed query.
struct Query<'a> {
    id: u16,
    recursive: bool,
    labels: Vec<&'a [u8]>,
    /// In lower case.
    name: String,
    kind: u16,
    class: u16,
    /// Offset of the end of the question section.
    end: usize,
    /// The client's UDP payload size, if it uses EDNS (RFC 6891).
    size: Option<u16>,
}

fn read_u16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Parses by hand, because `simple-dns` rejects unknown record types, which must be forwarded.
///
/// # Errors
/// The response code to send, or `None` to send nothing.
fn parse_query(bytes: &[u8]) -> Result<Query<'_>, Option<RCODE>> {
    let (Some(id), Some(flags), true) =
        (read_u16(bytes, 0), read_u16(bytes, 2), bytes.len() >= HEADER_BYTES)
    else {
        return Err(None);
    };
    if flags & 0x8000 != 0 {
        return Err(None);
    }
    if flags & 0x7800 != 0 {
        return Err(Some(RCODE::NotImplemented));
    }
    let format_error = || Some(RCODE::FormatError);
    if read_u16(bytes, 4) != Some(1) {
        return Err(format_error());
    }
    let (mut at, mut labels) = (HEADER_BYTES, Vec::new());
    loop {
        let length = usize::from(*bytes.get(at).ok_or_else(format_error)?);
        at += 1;
        if length == 0 {
            break;
        }
        let label =
            bytes.get(at..at + length).filter(|_| length < 64 && at + length < HEADER_BYTES + 255);
        labels.push(label.ok_or_else(format_error)?);
        at += length;
    }
    let kind = read_u16(bytes, at).ok_or_else(format_error)?;
    let class = read_u16(bytes, at + 2).ok_or_else(format_error)?;
    let end = at + 4;
    // The root name, then the type OPT. Clients send no record before it.
    let edns = read_u16(bytes, 10) != Some(0)
        && bytes.get(end) == Some(&0)
        && read_u16(bytes, end + 1) == Some(41);
    let size = if edns { read_u16(bytes, end + 3) } else { None };
    Ok(Query {
        id,
        recursive: flags & 0x100 != 0,
        name: join_labels(&labels),
        labels,
        kind,
        class,
        end,
        size,
    })
}

/// Joins labels into a name. A dot inside a label is replaced, so that the name matches no record.
fn join_labels(labels: &[&[u8]]) -> String {
    let plain = |byte: &u8| {
        if byte.is_ascii_graphic() && *byte != b'.' {
            char::from(byte.to_ascii_lowercase())
        } else {
            '\\'
        }
    };
    let label = |label: &&[u8]| label.iter().map(plain).collect::<String>();
    labels.iter().map(label).collect::<Vec<_>>().join(".")
}

/// Decides how to handle a query. `rotation` changes with each query and rotates the records
/// (round-robin DNS).
#[must_use]
pub fn answer(zone: &Zone, bytes: &[u8], tcp: bool, rotation: usize) -> QueryAction {
    let query = match parse_query(bytes) {
        Ok(query) => query,
        Err(None) => return QueryAction::Ignore,
        Err(Some(code)) => return QueryAction::Reply(header_only(bytes, code)),
    };
    let reply = |code, records, additional| {
        QueryAction::Reply(encode_response(zone, &query, code, records, additional, tcp))
    };
    if !matches!(query.class, 1 | 255) || matches!(query.kind, 251 | 252) {
        return reply(RCODE::Refused, Vec::new(), Vec::new());
    }
    let (mut name, mut records) = (query.name.clone(), Vec::new());
    for _ in 0..ALIASES_MAX {
        let data = match zone.find(&name) {
            Lookup::Records(data) => data,
            Lookup::Missing => return reply(RCODE::NameError, records, Vec::new()),
            Lookup::OutsideZone if records.is_empty() => return QueryAction::Forward(name),
            Lookup::OutsideZone => return QueryAction::Follow { aliases: records, target: name },
        };
        let alias = data.iter().find_map(|data| {
            if let RecordData::Alias(target) = data { Some(target) } else { None }
        });
        if let Some(target) = alias.filter(|_| !matches!(query.kind, 5 | 255)) {
            records.push((
                std::mem::replace(&mut name, target.clone()),
                RecordData::Alias(target.clone()),
            ));
            continue;
        }
        let matching =
            data.iter().filter(|data| query.kind == 255 || record_type(data) == query.kind);
        let count = matching.clone().count();
        // Further records would be truncated anyway.
        let most = count.min(size_limit(&query, tcp) / RECORD_MIN + 1);
        let found: Vec<RecordData> =
            matching.cycle().skip(rotation % count.max(1)).take(most).cloned().collect();
        let hosts = target_addresses(zone, &found);
        records.extend(found.into_iter().map(|data| (name.clone(), data)));
        return reply(RCODE::NoError, records, hosts);
    }
    reply(RCODE::ServerFailure, Vec::new(), Vec::new())
}

/// The address records of SRV targets, for the additional section.
fn target_addresses(zone: &Zone, found: &[RecordData]) -> Vec<(String, RecordData)> {
    let mut hosts: Vec<&String> = found
        .iter()
        .filter_map(
            |data| if let RecordData::Service { host, .. } = data { Some(host) } else { None },
        )
        .collect();
    hosts.sort();
    hosts.dedup();
    let of = |host: &String| match zone.find(host) {
        Lookup::Records(data) => data.iter().map(|data| (host.clone(), data.clone())).collect(),
        _ => Vec::new(),
    };
    hosts.into_iter().take(HOSTS_MAX).flat_map(of).collect()
}

fn record_type(data: &RecordData) -> u16 {
    match data {
        RecordData::Address(IpAddr::V4(_)) => 1,
        RecordData::Server(_) => 2,
        RecordData::Alias(_) => 5,
        RecordData::Pointer(_) => 12,
        RecordData::Text(_) => 16,
        RecordData::Address(IpAddr::V6(_)) => 28,
        RecordData::Service { .. } => 33,
    }
}

/// Returns `None` if the data cannot be encoded.
fn record<'a>(name: Name<'a>, data: &'a RecordData) -> Option<ResourceRecord<'a>> {
    let data = match data {
        RecordData::Address(IpAddr::V4(address)) => RData::A(A::from(*address)),
        RecordData::Address(IpAddr::V6(address)) => RData::AAAA(AAAA::from(*address)),
        RecordData::Alias(target) => RData::CNAME(CNAME(Name::new(target).ok()?)),
        RecordData::Pointer(target) => RData::PTR(PTR(Name::new(target).ok()?)),
        RecordData::Server(target) => RData::NS(NS(Name::new(target).ok()?)),
        RecordData::Text(text) => RData::TXT(TXT::new().with_string(text).ok()?),
        RecordData::Service { port, host } => {
            RData::SRV(SRV { priority: 0, weight: 100, port: *port, target: Name::new(host).ok()? })
        }
    };
    Some(ResourceRecord::new(name, CLASS::IN, TTL, data))
}

/// The SOA record, which gives a negative response its cache time (RFC 2308, 2).
fn soa_record(domain: &str) -> Option<ResourceRecord<'_>> {
    let name = Name::new(domain).ok()?;
    let below = |label: &[&'static [u8]]| {
        let labels = label.iter().map(|label| Label::new_unchecked(*label));
        Name::new_with_labels(&labels.chain(name.get_labels().iter().cloned()).collect::<Vec<_>>())
    };
    let (mname, rname) = (below(&[b"ns", b"dns"]), below(&[b"hostmaster"]));
    let soa =
        SOA { mname, rname, serial: 1, refresh: 7_200, retry: 1_800, expire: 86_400, minimum: TTL };
    Some(ResourceRecord::new(name, CLASS::IN, TTL, RData::SOA(soa)))
}

fn empty_response<'a>(query: &Query<'a>, code: RCODE) -> Packet<'a> {
    let mut packet = Packet::new_reply(query.id);
    packet.set_flags(PacketFlag::RECURSION_AVAILABLE);
    if query.recursive {
        packet.set_flags(PacketFlag::RECURSION_DESIRED);
    }
    *packet.rcode_mut() = code;
    packet.questions.push(Question::new(
        query_name(query),
        QTYPE::TYPE(TYPE::from(query.kind)),
        QCLASS::CLASS(CLASS::IN),
        false,
    ));
    *packet.opt_mut() =
        query.size.map(|_| OPT { opt_codes: Vec::new(), udp_packet_size: UDP_MAX, version: 0 });
    packet
}

/// The name as the client wrote it: some clients check the case.
fn query_name<'a>(query: &Query<'a>) -> Name<'a> {
    Name::new_with_labels(
        &query.labels.iter().map(|label| Label::new_unchecked(*label)).collect::<Vec<_>>(),
    )
}

fn encode_response(
    zone: &Zone,
    query: &Query<'_>,
    code: RCODE,
    records: Vec<(String, RecordData)>,
    additional: Vec<(String, RecordData)>,
    tcp: bool,
) -> Vec<u8> {
    let mut packet = empty_response(query, code);
    let name = |text: &'_ String| if *text == query.name { Some(query_name(query)) } else { None };
    let authoritative = matches!(code, RCODE::NoError | RCODE::NameError);
    if authoritative {
        packet.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
    }
    let size_max = size_limit(query, tcp);
    let written = |(text, data)| record(name(text).or_else(|| Name::new(text).ok())?, data);
    packet.answers = records.iter().map(|(text, data)| (text, data)).filter_map(written).collect();
    packet.additional_records =
        additional.iter().map(|(text, data)| (text, data)).filter_map(written).collect();
    let soa = soa_record(zone.domain()).filter(|_| authoritative);
    if query.kind == 6 && query.name == zone.domain() {
        packet.answers.extend(soa);
    } else if !packet
        .answers
        .iter()
        .any(|record| !matches!(record.rdata, RData::CNAME(_)) || query.kind == 5)
    {
        packet.name_servers.extend(soa);
    }
    encode_truncated(packet, size_max)
        .unwrap_or_else(|| header_only(&query.id.to_be_bytes(), RCODE::ServerFailure))
}

fn size_limit(query: &Query<'_>, tcp: bool) -> usize {
    if tcp {
        TCP_MAX
    } else {
        query.size.map_or(UDP_MIN, |size| usize::from(size.min(UDP_MAX)).max(UDP_MIN))
    }
}

/// Encodes the packet within the size limit, and sets TC if it drops records. Returns `None` if it
/// cannot be encoded.
fn encode_truncated(mut packet: Packet<'_>, size_max: usize) -> Option<Vec<u8>> {
    loop {
        let bytes = packet.build_bytes_vec_compressed().ok()?;
        if bytes.len() <= size_max {
            return Some(bytes);
        }
        // Additional records are optional, so dropping them needs no TC flag.
        if !packet.additional_records.is_empty() {
            packet.additional_records.clear();
            continue;
        }
        packet.set_flags(PacketFlag::TRUNCATION);
        match packet.answers.len() {
            0 if packet.name_servers.is_empty() => return None,
            0 => packet.name_servers.clear(),
            count => packet.answers.truncate((count * size_max / bytes.len()).min(count - 1)),
        }
    }
}

/// A response that consists of a header only.
fn header_only(bytes: &[u8], code: RCODE) -> Vec<u8> {
    let (id, flags) = (read_u16(bytes, 0).unwrap_or(0), read_u16(bytes, 2).unwrap_or(0));
    let flags = 0x8000 | flags & 0x7900 | code as u16;
    [id, flags, 0, 0, 0, 0].into_iter().flat_map(u16::to_be_bytes).collect()
}

/// A SERVFAIL response. It repeats the question byte for byte, because clients match responses by
/// it.
#[must_use]
pub fn server_failure(bytes: &[u8]) -> Vec<u8> {
    let mut reply = header_only(bytes, RCODE::ServerFailure);
    if let Ok(query) = parse_query(bytes) {
        // Set RA (recursion available) and a question count of 1.
        (reply[3], reply[5]) = (reply[3] | 0x80, 1);
        reply.extend_from_slice(&bytes[HEADER_BYTES..query.end]);
    }
    reply
}

/// The query in `bytes` with its name replaced by `target`.
#[must_use]
pub fn query_for_target(bytes: &[u8], target: &str) -> Option<Vec<u8>> {
    let query = parse_query(bytes).ok()?;
    let mut packet = Packet::new_query(query.id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let kind = QTYPE::TYPE(TYPE::from(query.kind));
    packet.questions.push(Question::new(
        Name::new(target).ok()?,
        kind,
        QCLASS::CLASS(CLASS::IN),
        false,
    ));
    packet.build_bytes_vec().ok()
}

/// Builds the response to the query in `bytes` from the CNAME chain and the upstream response for
/// its last target.
#[must_use]
pub fn merge_response(
    bytes: &[u8],
    aliases: &[(String, RecordData)],
    upstream: &[u8],
    tcp: bool,
) -> Vec<u8> {
    let (Ok(query), Ok(upstream)) = (parse_query(bytes), Packet::parse(upstream)) else {
        return server_failure(bytes);
    };
    let mut packet = empty_response(&query, upstream.rcode());
    for (at, (name, data)) in aliases.iter().enumerate() {
        let name = if at == 0 { Some(query_name(&query)) } else { Name::new(name).ok() };
        packet.answers.extend(name.and_then(|name| record(name, data)));
    }
    packet.answers.extend(upstream.answers);
    packet.name_servers = upstream.name_servers;
    encode_truncated(packet, size_limit(&query, tcp)).unwrap_or_else(|| server_failure(bytes))
}

/// Whether `reply` has the ID and the question of the query.
#[must_use]
pub fn is_response_to(bytes: &[u8], reply: &[u8]) -> bool {
    let Ok(query) = parse_query(bytes) else { return false };
    let same = reply
        .get(HEADER_BYTES..query.end)
        .is_some_and(|own| own.eq_ignore_ascii_case(&bytes[HEADER_BYTES..query.end]));
    same && reply.get(..2) == bytes.get(..2)
        && read_u16(reply, 2).is_some_and(|flags| flags & 0x8000 != 0)
}

/// Whether the response code is NOERROR or NXDOMAIN.
#[must_use]
pub fn is_conclusive(reply: &[u8]) -> bool {
    read_u16(reply, 2).is_some_and(|flags| matches!(flags & 15, 0 | 3))
}

/// Seconds for which the response may be cached: 0 if it is truncated or an error.
#[must_use]
pub fn cache_ttl(reply: &[u8]) -> u32 {
    let Ok(packet) = Packet::parse(reply) else { return 0 };
    if packet.has_flags(PacketFlag::TRUNCATION) || !is_conclusive(reply) {
        return 0;
    }
    packet.answers.iter().chain(&packet.name_servers).map(|record| record.ttl).min().unwrap_or(0)
}

#[cfg(test)]
mod tests;
