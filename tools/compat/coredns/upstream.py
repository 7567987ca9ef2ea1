"""The upstream server to which both servers forward. It has a few names below example.test."""

import socketserver
import struct
import threading

import wire

# The number of addresses of each name.
ADDRESSES = {"www.example.test": 1, "some.example.test": 50, "many.example.test": 400}
# The response codes of other names. The rest do not exist.
CODES = {"broken.example.test": 2, "closed.example.test": 5}
NAMES = [*ADDRESSES, *CODES, "missing.example.test"]


def respond(message, tcp):
    """The response to a query. If it is too large, it has no records and the flag TC."""
    query = wire.parse(message)
    name, end = wire.read_name(message, 12)
    kind = wire.TYPE_NAMES.get(struct.unpack_from("!H", message, end)[0])
    count = ADDRESSES.get(name, 0) if kind == "A" else 0
    records = [struct.pack("!HHHIHI", 0xC00C, 1, 1, 60, 4, 0xCB000000 + n) for n in range(count)]
    opt = struct.pack("!BHHIH", 0, wire.OPT, *query.opt, 0) if query.opt else b""
    flags = 0x8180 | (0 if name in ADDRESSES else CODES.get(name, 3))
    limit = wire.Mode(tcp, query.opt[0] if query.opt else 0).limit()
    if 12 + len(query.question) + 16 * count + len(opt) > limit:
        records, flags = [], flags | wire.FLAGS["tc"]
    header = message[:2] + struct.pack("!5H", flags, 1, len(records), 0, bool(opt))
    return header + query.question + b"".join(records) + opt


class Datagrams(socketserver.BaseRequestHandler):
    """Answers over UDP."""

    def handle(self):
        message, connection = self.request
        connection.sendto(respond(message, tcp=False), self.client_address)


class Streams(socketserver.StreamRequestHandler):
    """Answers over TCP."""

    def handle(self):
        while message := wire.read_framed(self.rfile):
            self.wfile.write(wire.framed(respond(message, tcp=True)))


def start(port):
    """Serves until the process exits. Returns `address:port`."""
    address = ("127.0.0.1", port)
    streams = socketserver.ThreadingTCPServer(address, Streams)
    streams.daemon_threads = True
    for server in (socketserver.UDPServer(address, Datagrams), streams):
        threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"{address[0]}:{address[1]}"
