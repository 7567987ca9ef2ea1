"""A device plug-in on the real gRPC library. Its messages have only strings, lists and flags, so it
needs no generated code."""

import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc


def field(number, *parts):
    """A string or a message of less than 16 KiB."""
    content = b"".join(part.encode() if isinstance(part, str) else part for part in parts)
    return bytes([number << 3 | 2, len(content) & 127 | 128, len(content) >> 7]) + content


def first_fields(message):
    """The short values of the field 1 at the start of a message."""
    while message[:1] == b"\n":
        yield message[2 : 2 + message[1]]
        message = message[2 + message[1] :]


class Plugin:
    """Offers the devices a, b and c as example.com/NAME, preferring the last free ones. A container
    gets their ids in IDS, and the device 1:5 as /dev/NAME."""

    def __init__(self, kubelet, name, more=b""):
        self.kubelet, self.name, self.more = kubelet, name, more
        self.answers, self.started = threading.Event(), []
        self.answers.set()

    def serve(self, directory):
        """Listens in a directory of the kubelet."""
        lists = self.lists = queue.Queue()
        self.report("abc")

        def watch(_, context):
            context.add_callback(lambda: lists.put(None))
            yield from iter(lists.get, None)

        info = field(1, "DevicePlugin") + field(2, f"example.com/{self.name}") + field(4, "v1beta1")
        calls = {
            "GetDevicePluginOptions": lambda *_: bytes([8, 1, 16, 1]),
            "GetPreferredAllocation": lambda *_: field(1, *(field(1, one) for one in "xcba")),
            "Allocate": self.allocate,
            "PreStartContainer": lambda request, _: self.started.append(request) or b"",
            "GetInfo": lambda *_: info,
            "NotifyRegistrationStatus": lambda *_: b"",
        }
        methods = {name: grpc.unary_unary_rpc_method_handler(call) for name, call in calls.items()}
        methods["ListAndWatch"] = grpc.unary_stream_rpc_method_handler(watch)
        services = ("v1beta1.DevicePlugin", "pluginregistration.Registration")
        handlers = [grpc.method_handlers_generic_handler(name, methods) for name in services]
        self.server = grpc.server(ThreadPoolExecutor(8), handlers)
        self.server.add_insecure_port(f"unix:{self.kubelet}/{directory}/{self.name}.sock")
        self.server.start()

    def register(self, resource=None):
        """Sends the path of the socket as the authority, as Go's clients do."""
        socket = f"{self.kubelet}/device-plugins/kubelet.sock"
        request = field(1, "v1beta1") + field(2, f"{self.name}.sock")
        request += field(3, resource or f"example.com/{self.name}")
        with grpc.insecure_channel(
            f"unix:{socket}", [("grpc.default_authority", socket)]
        ) as channel:
            register = channel.unary_unary("/v1beta1.Registration/Register")
            register(request, timeout=60, wait_for_ready=True)

    def report(self, healthy):
        """Lists all devices."""
        health = {one: "Healthy" if one in healthy else "Unhealthy" for one in "abc"}
        self.lists.put(b"".join(field(1, field(1, one), field(2, health[one])) for one in health))

    def allocate(self, request, _):
        """Waits while `answers` is clear."""
        self.answers.wait()
        ids = b"".join(first_fields(next(first_fields(request))))
        device = field(3, field(1, f"/dev/{self.name}"), field(2, "/dev/zero"), field(3, "r"))
        return field(1, field(1, field(1, "IDS"), field(2, ids)), device, self.more)
