"""A careless server: it refuses each request, and repeats all that it was sent in the reason. It
answers as an API server, a proxy, a registry, a token webhook and a collector of traces."""

import base64
import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

# The names of the repositories. Each repeats the credentials at another step of a pull.
REGISTRY_BEHAVIOURS = ["basic", "redirect", "bearer", "form", "bare-token"]
# The registry's token service gives this out.
TOKEN = "token"
# The Host header of each request, and that with `user:password` of each request with a login.
HOSTS = set()
LOGINS = set()


def field(number, content):
    """A field of protobuf with less than 16 KiB."""
    return bytes([number << 3 | 2, len(content) & 0x7F | 0x80, len(content) >> 7]) + content


class Handler(BaseHTTPRequestHandler):
    # A client that begins with TLS or SOCKS never sends the end of a line.
    timeout = 1

    def answer(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        HOSTS.add(self.headers["Host"])
        path = urlsplit(self.path).path
        if path.startswith("/v2/"):
            self.as_registry(path.split("/")[2])
        elif path.startswith("/token/"):
            self.as_token_service(path.split("/")[2])
        elif path == "/review" and b"silent-" not in self.body:
            reason = f"{self.reason()} {self.path} {self.body.decode()}"
            self.send(200, {"status": {"authenticated": False, "error": reason}})
        elif path == "/v1/traces":
            self.send(200, field(1, b"\x08\x01" + field(2, self.reason().encode())))
        else:
            self.send(403, {"kind": "Status", "code": 403, "message": self.reason()})

    do_GET = do_HEAD = do_POST = do_CONNECT = answer

    def credentials(self):
        """Each credential of the request, as it was sent, without its scheme, and decoded."""
        found = []
        for name in ["Authorization", "Proxy-Authorization", "Api-Key"]:
            scheme, _, value = self.headers.get(name, "").rpartition(" ")
            if scheme == "Basic":
                login = base64.b64decode(value).decode()
                LOGINS.add((self.headers["Host"], login))
                found.append(login)
            if value:
                found += [value, self.headers[name]]
        return found

    def reason(self):
        return "refused {" + ", ".join(self.credentials()) + "}"

    def as_registry(self, behaviour):
        if not self.credentials():
            scheme = "https" if isinstance(self.connection, ssl.SSLSocket) else "http"
            realm = f"{scheme}://{self.headers['Host']}/token/{behaviour}"
            has_tokens = behaviour in ["bearer", "form", "bare-token"]
            challenge = f'{"Bearer" if has_tokens else "Basic"} realm="{realm}"'
            self.send(401, b"", {"WWW-Authenticate": challenge})
        elif behaviour == "redirect":
            self.send(307, b"", {"Location": f"http://127.0.0.1:1/{self.credentials()[0]}"})
        else:
            self.send(403, {"errors": [{"message": self.reason()}]})

    def as_token_service(self, behaviour):
        if behaviour == "form" and self.command == "GET":
            self.send(405, b"")
        elif behaviour == "form":
            self.send(200, json.dumps(parse_qs(self.body.decode())["password"][0]).encode())
        else:
            self.send(200, TOKEN if behaviour == "bare-token" else {"token": TOKEN})

    def send(self, code, content, headers=()):
        body = content if isinstance(content, bytes) else json.dumps(content).encode()
        self.send_response(code)
        for name, value in {"Content-Length": len(body), **dict(headers)}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_):
        """Many clients of the test give up a connection."""


def start(port, certificate=None, key=None):
    """Serves all addresses of the network namespace until the process ends."""
    server = Server(("", port), Handler)
    if certificate:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        server.socket = context.wrap_socket(server.socket, True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
