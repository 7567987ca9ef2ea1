"""The HTTPS server of the examples in docs/guides/extensions.md. It reads server.crt and server.key
in the current directory."""

import json
import ssl
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Json = dict[str, Any]
Request = BaseHTTPRequestHandler


def serve(address: tuple[str, int], answer: Callable[[Request, Json], Json]) -> None:
    """Calls answer(request, body) for each request, and sends its result as JSON."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            reply = json.dumps(answer(self, json.loads(body or "{}"))).encode()

            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(reply)))
            self.end_headers()
            self.wfile.write(reply)

        do_GET = do_POST

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("server.crt", "server.key")
    server = ThreadingHTTPServer(address, Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    server.serve_forever()
