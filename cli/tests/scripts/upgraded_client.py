"""A client of broken_streams.py, for the one kind of stream that kubectl cannot open: a connection
to a pod that the proxy has upgraded. It prints what it receives, and fails unless TLS is closed.

usage: upgraded_client.py HOST PATH TOKEN
"""

import socket
import ssl
import sys

host, path, token = sys.argv[1:]
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname = False
context.verify_mode = ssl.CERT_NONE
context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
connection = context.wrap_socket(socket.create_connection((host, 6443)), suppress_ragged_eofs=False)
connection.sendall(
    f"GET {path} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\n"
    "Connection: Upgrade\r\nUpgrade: lines\r\n\r\n".encode()
)
while received := connection.recv(4096):
    print(received.decode(), end="", flush=True)
