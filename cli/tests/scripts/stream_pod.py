"""The pod of broken_streams.py. Files in the directory of its round control it.

usage: stream_pod.py DIRECTORY PORT
"""

import os
import socket
import struct
import sys
import threading
import time
from pathlib import Path

UPGRADED = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: lines"


def serve(connection):
    """Serves a download whose end only the connection shows, or records how an upload ends."""
    request = connection.recv(4096).decode()
    if request.startswith("GET"):
        head = UPGRADED if "upgrade: lines" in request.lower() else b"HTTP/1.0 200 OK"
        connection.sendall(head + b"\r\n\r\nbegin\n")
        while not Path("finish").exists():
            time.sleep(0.1)
        connection.sendall(b"end\n")
    else:
        connection.sendall(b"begin\n")
        try:
            connection.recv(1)
            Path(f"{request}.complete").touch()
            connection.sendall(b"end\n")
        except ConnectionResetError:
            Path(f"{request}.reset").touch()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 0, 0))
    connection.close()


def accept(listener):
    while True:
        connection, _ = listener.accept()
        # If this process is killed, the kernel resets the connection.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        threading.Thread(target=serve, args=[connection], daemon=True).start()


os.chdir(sys.argv[1])
server = socket.create_server(("", int(sys.argv[2])))
threading.Thread(target=accept, args=[server], daemon=True).start()
Path("pids").write_text(f"{os.getppid()} {os.getpid()}")
# An attach sees only new output, so the first word is repeated.
while not Path("exit").exists():
    print("begin", flush=True)
    time.sleep(0.2)
print("end")
