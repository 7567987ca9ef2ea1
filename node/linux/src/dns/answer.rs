//! Turns a DNS query into a response, or decides to forward it. Pure, and takes bounded time for
//! any input. Codes, flags and records are those of CoreDNS; the exceptions are in
//! tools/compat/coredns/differences.tsv.
use node::dns::zone::{Lookup, RecordData, Zone};
use simple_dns::rdata::{A, AAAA, CNAME, NS, PTR, RData, SOA, SRV, TXT};
use simple_dns::{
    CLASS, Label, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, ResourceRecord, TYPE,
};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Seconds for which clients may cache a response, and the version of the specification.
const TTL: u32 = 5;
const VERSION_TTL: u32 = 28_800;
/// Size limits of a UDP response in bytes: without EDNS (RFC 1035, 4.2.1), and with it (RFC 6891,
/// 6.2.5). The clients are on this machine, so fragments are not lost.
const UDP_MIN: usize = 512;
/// Bytes of a DNS response over UDP.
const UDP_MAX: usize = 4_096;
const TCP_MAX: usize = 65_535;
const HEADER_BYTES: usize = 12;
const OPT_BYTES: usize = 11;
/// The smallest size of a record in bytes.
const RECORD_MIN: usize = 16;
/// The longest CNAME chain that is followed.
const ALIASES_MAX: usize = 8;
/// The flag "checking disabled" in the header, and "DNSSEC OK" in an OPT record.
const FLAG_CD: u16 = 0x10;
const FLAG_DO: u16 = 0x8000;

/// A record with the name that it belongs to.
type Record = (String, RecordData);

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
    flags: u16,
    labels: Vec<&'a [u8]>,
    /// In lower case.
    name: String,
    kind: TYPE,
    class: u16,
    /// Offset of the end of the question section.
    end: usize,
    edns: Option<Edns>,
}

/// The OPT record of a query (RFC 6891).
#[derive(Clone, Copy)]
struct Edns {
    /// The client's UDP payload size.
    size: u16,
    version: u8,
    flags: u16,
}

impl Edns {
    /// Appends the OPT record of the response, which repeats the size and the flag DO.
    fn append_to(self, message: &mut Vec<u8>) {
        // The upper bits of the code BADVERS.
        let code = u8::from(self.version != 0);
        let count = read_u16(message, 10).unwrap_or(0) + 1;
        message[10..HEADER_BYTES].copy_from_slice(&count.to_be_bytes());
        message.extend([0, 0, 41]);
        message.extend(self.size.to_be_bytes());
        message.extend([code, 0]);
        message.extend((self.flags & FLAG_DO).to_be_bytes());
        message.extend([0, 0]);
    }
}

fn read_u16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Parses only the question and the OPT record. `simple-dns` would reject a query for a malformed
/// record elsewhere, which is for the upstream server to judge.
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
    let mut at = HEADER_BYTES;
    let mut labels = Vec::new();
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
    let has_opt = read_u16(bytes, 10) != Some(0) && bytes.get(end..end + 3) == Some(&[0, 0, 41]);
    let read_opt = || {
        let size = read_u16(bytes, end + 3)?;
        let flags = read_u16(bytes, end + 7)?;
        Some(Edns { size, version: *bytes.get(end + 6)?, flags })
    };
    let edns = if has_opt { read_opt() } else { None };
    Ok(Query { id, flags, name: join_labels(&labels), labels, kind: kind.into(), class, end, edns })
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
    let reply = |code, answers: &[Record], additional: &[Record]| {
        let packet = zone_response(zone, &query, code, answers, additional);
        QueryAction::Reply(encode(packet, &query, tcp).unwrap_or_else(|| server_failure(bytes)))
    };
    if query.edns.is_some_and(|edns| edns.version != 0) {
        return QueryAction::Reply(without_records(bytes, &query, RCODE::NoError));
    }
    // IXFR and AXFR.
    if query.class != u16::from(CLASS::IN) || matches!(u16::from(query.kind), 251 | 252) {
        return QueryAction::Reply(without_records(bytes, &query, RCODE::Refused));
    }

    // Further records would be truncated anyway.
    let limit = size_limit(&query, tcp) / RECORD_MIN + 1;
    let mut name = query.name.clone();
    let mut answers = Vec::new();
    for _ in 0..ALIASES_MAX {
        let mut found = match find(zone, &name, query.kind, rotation, limit) {
            Lookup::Records(found) => found,
            Lookup::Missing if answers.is_empty() => return reply(RCODE::NameError, &[], &[]),
            Lookup::Missing => break,
            Lookup::OutsideZone if answers.is_empty() => return QueryAction::Forward(name),
            Lookup::OutsideZone => return QueryAction::Follow { aliases: answers, target: name },
        };
        if let [RecordData::Alias(target)] = &found[..]
            && matches!(query.kind, TYPE::A | TYPE::AAAA)
        {
            answers.push((std::mem::replace(&mut name, target.clone()), found[0].clone()));
            continue;
        }

        found.retain(|data| record_type(data) == query.kind);
        let Some(first) = rotation.checked_rem(found.len()) else { break };
        found.rotate_left(first);
        found.truncate(limit);
        let additional = target_addresses(zone, &found, limit);
        answers.extend(found.into_iter().map(|data| (name.clone(), data)));
        return reply(RCODE::NoError, &answers, &additional);
    }
    // As in CoreDNS, aliases that lead to no record are left out.
    reply(RCODE::NoError, &[], &[])
}

/// The records of a name, among them those of the type.
fn find(zone: &Zone, name: &str, kind: TYPE, rotation: usize, limit: usize) -> Lookup {
    let derived = match kind {
        TYPE::SRV => zone.service_records(name, rotation, limit),
        TYPE::PTR => zone.pointer_records(name),
        _ => Vec::new(),
    };
    if derived.is_empty() { zone.find(name) } else { Lookup::Records(derived) }
}

/// At most `limit` address records of the targets of SRV and NS records.
fn target_addresses(zone: &Zone, found: &[RecordData], limit: usize) -> Vec<Record> {
    let hosts = found.iter().filter_map(|data| match data {
        RecordData::Service { host, .. } | RecordData::Server(host) => Some(host),
        _ => None,
    });
    let addresses = |host: &String| match zone.find(host) {
        Lookup::Records(data) => data.into_iter().map(|data| (host.clone(), data)).collect(),
        _ => Vec::new(),
    };
    hosts.collect::<BTreeSet<_>>().into_iter().flat_map(addresses).take(limit).collect()
}

fn record_type(data: &RecordData) -> TYPE {
    match data {
        RecordData::Address(IpAddr::V4(_)) => TYPE::A,
        RecordData::Address(IpAddr::V6(_)) => TYPE::AAAA,
        RecordData::Server(_) => TYPE::NS,
        RecordData::Alias(_) => TYPE::CNAME,
        RecordData::Pointer(_) => TYPE::PTR,
        RecordData::Text(_) => TYPE::TXT,
        RecordData::Service { .. } => TYPE::SRV,
    }
}

/// Returns `None` if the data cannot be encoded.
fn record<'a>(query: &Query<'a>, (owner, data): &'a Record) -> Option<ResourceRecord<'a>> {
    let owner = if *owner == query.name { query_name(query) } else { Name::new(owner).ok()? };
    let ttl = if matches!(data, RecordData::Text(_)) { VERSION_TTL } else { TTL };
    let data = match *data {
        RecordData::Address(IpAddr::V4(address)) => RData::A(A::from(address)),
        RecordData::Address(IpAddr::V6(address)) => RData::AAAA(AAAA::from(address)),
        RecordData::Alias(ref target) => RData::CNAME(CNAME(Name::new(target).ok()?)),
        RecordData::Pointer(ref target) => RData::PTR(PTR(Name::new(target).ok()?)),
        RecordData::Server(ref target) => RData::NS(NS(Name::new(target).ok()?)),
        RecordData::Text(ref text) => RData::TXT(TXT::new().with_string(text).ok()?),
        RecordData::Service { weight, port, ref host } => {
            RData::SRV(SRV { priority: 0, weight, port, target: Name::new(host).ok()? })
        }
    };
    Some(ResourceRecord::new(owner, CLASS::IN, ttl, data))
}

/// The SOA record, which gives a negative response its cache time (RFC 2308, 2).
fn soa_record(domain: &str) -> Option<ResourceRecord<'_>> {
    let name = Name::new(domain).ok()?;
    let below = |label: &[&'static [u8]]| {
        let labels = label.iter().map(|label| Label::new_unchecked(*label));
        Name::new_with_labels(&labels.chain(name.get_labels().iter().cloned()).collect::<Vec<_>>())
    };
    let mname = below(&[b"ns", b"dns"]);
    let rname = below(&[b"hostmaster"]);
    let soa =
        SOA { mname, rname, serial: 1, refresh: 7_200, retry: 1_800, expire: 86_400, minimum: TTL };
    Some(ResourceRecord::new(name, CLASS::IN, TTL, RData::SOA(soa)))
}

/// An authoritative response with these answers.
fn response<'a>(query: &Query<'a>, code: RCODE, answers: &'a [Record]) -> Packet<'a> {
    let mut packet = Packet::new_reply(query.id);
    let copied = PacketFlag::RECURSION_DESIRED | PacketFlag::CHECKING_DISABLED;
    packet.set_flags(PacketFlag::from_bits_truncate(query.flags) & copied);
    packet.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
    *packet.rcode_mut() = code;
    let kind = QTYPE::TYPE(query.kind);
    let class = QCLASS::CLASS(CLASS::IN);
    packet.questions.push(Question::new(query_name(query), kind, class, false));
    packet.answers = answers.iter().filter_map(|answer| record(query, answer)).collect();
    packet
}

/// The name as the client wrote it: some clients check the case.
fn query_name<'a>(query: &Query<'a>) -> Name<'a> {
    Name::new_with_labels(
        &query.labels.iter().map(|label| Label::new_unchecked(*label)).collect::<Vec<_>>(),
    )
}

fn zone_response<'a>(
    zone: &'a Zone,
    query: &Query<'a>,
    code: RCODE,
    answers: &'a [Record],
    additional: &'a [Record],
) -> Packet<'a> {
    let mut packet = response(query, code, answers);
    packet.additional_records = additional.iter().filter_map(|one| record(query, one)).collect();
    if query.kind == TYPE::SOA && query.name == zone.domain() {
        packet.answers.extend(soa_record(zone.domain()));
    } else if packet.answers.is_empty() {
        packet.name_servers.extend(soa_record(zone.domain()));
    }
    packet
}

fn size_limit(query: &Query<'_>, tcp: bool) -> usize {
    if tcp {
        TCP_MAX
    } else {
        query.edns.map_or(UDP_MIN, |edns| usize::from(edns.size).clamp(UDP_MIN, UDP_MAX))
    }
}

/// Encodes the response within the size limit, and sets TC if it drops records from its end.
/// Returns `None` if it cannot be encoded.
fn encode(mut packet: Packet<'_>, query: &Query<'_>, tcp: bool) -> Option<Vec<u8>> {
    let size_max = size_limit(query, tcp) - query.edns.map_or(0, |_| OPT_BYTES);
    loop {
        let mut bytes = packet.build_bytes_vec_compressed().ok()?;
        if bytes.len() <= size_max {
            if let Some(edns) = query.edns {
                edns.append_to(&mut bytes);
            }
            return Some(bytes);
        }

        packet.set_flags(PacketFlag::TRUNCATION);
        let sections = [&mut packet.additional_records, &mut packet.name_servers];
        if let Some(section) = sections.into_iter().find(|section| !section.is_empty()) {
            section.clear();
            continue;
        }
        let count = packet.answers.len();
        packet.answers.truncate((count * size_max / bytes.len()).min(count.checked_sub(1)?));
    }
}

/// A response that consists of a header only.
fn header_only(bytes: &[u8], code: RCODE) -> Vec<u8> {
    let id = read_u16(bytes, 0).unwrap_or(0);
    let flags = read_u16(bytes, 2).unwrap_or(0);
    let flags = 0x8000 | flags & (0x7900 | FLAG_CD) | u16::from(code);
    [id, flags, 0, 0, 0, 0].into_iter().flat_map(u16::to_be_bytes).collect()
}

/// A response that repeats the question byte for byte, because clients match responses by it.
fn without_records(bytes: &[u8], query: &Query<'_>, code: RCODE) -> Vec<u8> {
    let mut reply = header_only(bytes, code);
    // The number of questions.
    reply[5] = 1;
    reply.extend_from_slice(&bytes[HEADER_BYTES..query.end]);
    if let Some(edns) = query.edns {
        edns.append_to(&mut reply);
    }
    reply
}

/// A SERVFAIL response.
#[must_use]
pub fn server_failure(bytes: &[u8]) -> Vec<u8> {
    match parse_query(bytes) {
        Ok(query) => without_records(bytes, &query, RCODE::ServerFailure),
        Err(_) => header_only(bytes, RCODE::ServerFailure),
    }
}

/// The query in `bytes` with its name replaced by `target`.
#[must_use]
pub fn query_for_target(bytes: &[u8], target: &str) -> Option<Vec<u8>> {
    let query = parse_query(bytes).ok()?;
    let mut packet = Packet::new_query(query.id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let kind = QTYPE::TYPE(query.kind);
    let class = QCLASS::CLASS(CLASS::IN);
    packet.questions.push(Question::new(Name::new(target).ok()?, kind, class, false));
    let mut message = packet.build_bytes_vec().ok()?;
    if let Some(edns) = query.edns {
        edns.append_to(&mut message);
    }
    Some(message)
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
    let (Ok(query), Ok(upstream), true) =
        (parse_query(bytes), Packet::parse(upstream), is_conclusive(upstream))
    else {
        return server_failure(bytes);
    };
    let mut packet = response(&query, RCODE::NoError, aliases);
    if upstream.has_flags(PacketFlag::TRUNCATION) {
        packet.set_flags(PacketFlag::TRUNCATION);
    }
    packet.answers.extend(upstream.answers);
    encode(packet, &query, tcp).unwrap_or_else(|| server_failure(bytes))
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
