"""The parts of DNS messages (RFC 1035, RFC 6891) that the comparison needs. Standard library only,
so that neither server shares code with it."""

import ipaddress
import socket
import struct
from typing import NamedTuple

TYPES = {
    "A": 1, "NS": 2, "CNAME": 5, "SOA": 6, "PTR": 12, "MX": 15, "TXT": 16, "AAAA": 28, "SRV": 33,
    "HTTPS": 65, "ANY": 255,
}  # fmt: skip
TYPE_NAMES = {number: name for name, number in TYPES.items()}
CODES = {0: "NOERROR", 1: "FORMERR", 2: "SERVFAIL", 3: "NXDOMAIN", 4: "NOTIMP", 5: "REFUSED"}
FLAGS = {"aa": 0x400, "tc": 0x200, "rd": 0x100, "ra": 0x80, "ad": 0x20, "cd": 0x10}
OPT = 41
TIMEOUT_SECONDS = 30


class Mode(NamedTuple):
    """How a query is sent. `size` is the EDNS payload size, or 0 for a query without EDNS."""

    tcp: bool = False
    size: int = 0
    flags: int = FLAGS["rd"]
    edns_flags: int = 0
    version: int = 0

    def limit(self):
        """The largest response in bytes."""
        return 65535 if self.tcp else max(self.size, 512)


class Response(NamedTuple):
    """Each section is a sorted list of `(name, type, ttl, data)`, but aliases come first."""

    code: str
    flags: list
    question: bytes
    opt: tuple
    answers: list
    authority: list
    additional: list


def encode_name(name):
    """A name without compression."""
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def query(name, kind, mode):
    """A query message."""
    header = struct.pack("!6H", 7, mode.flags, 1, 0, 0, bool(mode.size))
    opt = struct.pack("!BHHBBHH", 0, OPT, mode.size, 0, mode.version, mode.edns_flags, 0)
    question = encode_name(name) + struct.pack("!HH", TYPES[kind], 1)
    return header + question + (opt if mode.size else b"")


def read_framed(stream):
    """The next message of a TCP connection, or b"" at its end."""
    return stream.read(int.from_bytes(stream.read(2), "big"))


def framed(message):
    """A message for a TCP connection."""
    return struct.pack("!H", len(message)) + message


def ask(server, name, kind, mode):
    """Sends one query, and parses the response."""
    message = query(name, kind, mode)
    with socket.socket(type=socket.SOCK_STREAM if mode.tcp else socket.SOCK_DGRAM) as connection:
        connection.settimeout(TIMEOUT_SECONDS)
        connection.connect(server)
        connection.sendall(framed(message) if mode.tcp else message)
        reply = read_framed(connection.makefile("rb")) if mode.tcp else connection.recv(65535)
    assert len(reply) <= mode.limit(), f"{server} sends {len(reply)} bytes for {name} {kind}"
    return parse(reply)


def read_name(message, at):
    """The name at an offset in lower case, and the offset after it."""
    labels = []
    while length := message[at]:
        if length >= 0xC0:
            rest, _ = read_name(message, (length & 0x3F) << 8 | message[at + 1])
            return ".".join([*labels, rest]), at + 2
        labels.append(message[at + 1 : at + 1 + length].decode().lower())
        at += 1 + length
    return ".".join(labels), at + 1


def read_data(message, kind, at, end):
    """The data of a record as a tuple."""
    if kind in ("A", "AAAA"):
        return (str(ipaddress.ip_address(message[at:end])),)
    if kind in ("NS", "CNAME", "PTR"):
        return (read_name(message, at)[0],)
    if kind == "SRV":
        priority, weight, port = struct.unpack_from("!3H", message, at)
        # CoreDNS 1.8 rounds a weight down to 0. Later versions give at least 1.
        return (priority, max(weight, 1), port, read_name(message, at + 6)[0])
    if kind == "SOA":
        server, at = read_name(message, at)
        mailbox, at = read_name(message, at)
        # The serial number of CoreDNS is the time of the last change.
        return (server, mailbox, *struct.unpack_from("!4I", message, at + 4))
    return (message[at:end],)


def parse(message):
    """A `Response`, which also describes a query."""
    _, flags, questions, *counts = struct.unpack_from("!6H", message)
    at = read_name(message, 12)[1] + 4 if questions else 12
    question, opt, sections = message[12:at], (), []
    for count in counts:
        records = []
        for _ in range(count):
            name, at = read_name(message, at)
            number, size, ttl, length = struct.unpack_from("!HHIH", message, at)
            at += 10 + length
            if number == OPT:
                opt = (size, ttl)
                continue
            kind = TYPE_NAMES.get(number, str(number))
            records.append((name, kind, ttl, read_data(message, kind, at - length, at)))
        aliases = [record for record in records if record[1] == "CNAME"]
        sections.append(aliases + sorted(record for record in records if record[1] != "CNAME"))
    names = [name for name, bit in FLAGS.items() if flags & bit]
    return Response(CODES[flags & 15], names, question, opt, *sections)
