"""Sends each route with every method, prefix and upgrade, from roles that have exactly one verb.
Standard library only.

`spellings.py KUBECONFIG` fails if a role reaches a handler that the usual spelling denies to it.
`tools/compat/kube-apiserver/access.py` sends the same requests to kube-apiserver.

The answer shows which handler ran. Each request names an object that does not exist, and has
options that each handler refuses in its own words. So no request writes anything, or waits."""

import base64
import itertools
import json
import os
import re
import socket
import ssl
import sys
import tempfile
from collections import Counter, namedtuple
from pathlib import Path
from urllib.parse import urlsplit

from clusters import eventually

ROOT = Path(__file__).resolve().parents[2]
NAMESPACE = "spellings"
NAME = "other"
QUERY = "?dryRun=x&sendInitialEvents=true"
VERBS = ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"]
URL_VERBS = ["get", "head", "post", "put", "patch", "delete", "options"]
METHODS = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"]
UPGRADES = {
    "": "",
    "WebSocket": "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n",
    "SPDY": "Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\n",
}
# The requests that are sent before their answers are read. They fit into a socket's buffers.
BATCH = 32
SHOWN_MAX = 40

Request = namedtuple("Request", "method path upgrade", defaults=[""])
# `reason` is the Status' message, or the kind of another JSON answer. `name` is the Status' object.
Answer = namedtuple("Answer", "code reason name")
# One path in its usual spelling, the usual request of each handler there, and all other spellings.
Route = namedtuple("Route", "name usual spellings")
# The user `name` has one verb on all resources or on all URLs, perhaps only for the object NAME.
Role = namedtuple("Role", "name rule")

RESOURCE_ROLES = [
    Role(verb, {"verbs": [verb], "apiGroups": ["*"], "resources": ["*"]}) for verb in VERBS
]
URL_ROLES = [Role(f"url-{verb}", {"verbs": [verb], "nonResourceURLs": ["*"]}) for verb in URL_VERBS]
NAMED_ROLES = [
    Role(f"named-{role.name}", role.rule | {"resourceNames": [NAME]})
    for role in RESOURCE_ROLES
    if role.name in ("list", "watch")
]


class Server:
    """An API server, and its administrator. `token` is needed without a client certificate."""

    def __init__(self, url, context, token=None):
        self.address = (urlsplit(url).hostname, urlsplit(url).port)
        self.context = context
        self.authorization = f"Authorization: Bearer {token}\r\n" if token else ""
        self.socket = None

    def encode(self, request, role, body=""):
        lines = f"{request.method} {request.path} HTTP/1.1\r\nHost: x\r\n{self.authorization}"
        if role:
            lines += f"Impersonate-User: spellings-{role.name}\r\n"
        media = "application/merge-patch+json" if request.method == "PATCH" else "application/json"
        lines += f"Content-Type: {media}\r\nContent-Length: {len(body)}\r\n"
        return f"{lines}{UPGRADES[request.upgrade]}\r\n{body}".encode()

    def write(self, data):
        if not self.socket:
            connection = socket.create_connection(self.address, timeout=60)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.socket = self.context.wrap_socket(connection)
            self.reader = self.socket.makefile("rb")
        self.socket.sendall(data)

    def close(self):
        if self.socket:
            self.reader.close()
            self.socket.close()
        self.socket = None

    def read(self, method):
        """Returns the code and the body of the next response."""
        code = int(self.reader.readline().split()[1])
        headers = {}
        while line := self.reader.readline().strip().lower():
            name, _, value = line.partition(b": ")
            headers[name] = value

        body = b""
        if method == "HEAD" or code == 101:
            pass
        elif b"transfer-encoding" in headers:
            while size := int(self.reader.readline(), 16):
                body += self.reader.read(size + 2)[:-2]
            self.reader.readline()
        else:
            body = self.reader.read(int(headers.get(b"content-length", 0)))
        if code == 101 or headers.get(b"connection") == b"close":
            self.close()
        return code, body

    def call(self, method, path, value=None):
        """Sends one request as the administrator, and returns the answer's JSON."""
        self.write(self.encode(Request(method, path), None, json.dumps(value) if value else ""))
        code, body = self.read(method)
        assert code < 300 or code == 409, f"{method} {path}: {code} {body}"
        return json.loads(body)

    def answers(self, requests, role=None):
        """Returns {request: Answer}. Without `role`, the administrator sends the requests."""
        requests, found = list(requests), {}
        while len(found) < len(requests):
            batch = requests[len(found) : len(found) + BATCH]
            self.write(b"".join(self.encode(request, role) for request in batch))
            for request in batch:
                found[request] = answer_of(*self.read(request.method))
                # The server has not read the rest of the batch.
                if not self.socket:
                    break
        return found


def connect(kubeconfig):
    """The server of a kubeconfig that Rutter has written."""
    values = dict(re.findall(r'([\w-]+)"?: "?([^\s"]+)', Path(kubeconfig).read_text()))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with tempfile.NamedTemporaryFile() as file:
        for part in ("client-certificate-data", "client-key-data"):
            file.write(base64.b64decode(values[part]) + b"\n")
        file.flush()
        context.load_cert_chain(file.name)
    return Server(values["server"], context)


def answer_of(code, body):
    # For these, the code says enough.
    if code < 300 or code in (403, 405) or not body.startswith(b"{"):
        return Answer(code, "", "")
    status = json.loads(body)
    return Answer(code, status.get("message", ""), status.get("details", {}).get("name", ""))


def is_refusal(answer):
    """Whether no handler ran. A handler's 404 names the missing object, and a router's does not."""
    if answer.code == 404:
        return not answer.name
    before_handlers = ("Name parameter invalid", "past usage is not recorded")
    return answer.code in (301, 401, 403, 405) or answer.reason.startswith(before_handlers)


def served(server, requests, role=None):
    """Returns {request: Answer} for the requests that reach a handler."""
    answers = server.answers(requests, role)
    # The answer to HEAD has no body. If its code is 404, the answer to GET tells whose it is.
    unclear = [one for one, answer in answers.items() if one.method == "HEAD" and answer.code > 299]
    as_get = server.answers([one._replace(method="GET") for one in unclear], role)
    for request in unclear:
        answer = as_get[request._replace(method="GET")]
        if answer.code == answers[request].code:
            answers[request] = answer
    return {request: answer for request, answer in answers.items() if not is_refusal(answer)}


def prepare(server):
    """Creates the namespace, a custom kind with both subresources, and the roles."""
    server.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    version["subresources"] = {"status": {}, "scale": scale}
    spec = {"group": "spellings.example.com", "scope": "Namespaced", "versions": [version]}
    spec["names"] = {"plural": "words", "kind": "Word"}
    definition = {"metadata": {"name": "words.spellings.example.com"}, "spec": spec}
    server.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)

    # Without this rule, every request below /asof/ would be refused for the same reason.
    past = {"verbs": ["get"], "apiGroups": ["history.rutter.dev"], "resources": ["moments"]}
    rbac = "/apis/rbac.authorization.k8s.io/v1"
    for role in RESOURCE_ROLES + URL_ROLES + NAMED_ROLES:
        name = f"spellings-{role.name}"
        metadata = {"metadata": {"name": name}}
        server.call("POST", f"{rbac}/clusterroles", metadata | {"rules": [role.rule, past]})
        binding = {"roleRef": {"kind": "ClusterRole", "name": name}}
        binding["subjects"] = [{"kind": "User", "name": name}]
        server.call("POST", f"{rbac}/clusterrolebindings", metadata | binding)

    words = Request("GET", "/apis/spellings.example.com/v1/words?fieldSelector=metadata.name=other")
    eventually("the kind and the roles", lambda: served(server, [words], NAMED_ROLES[0]))


def clean_up(server):
    for role in RESOURCE_ROLES + URL_ROLES + NAMED_ROLES:
        for plural in ("clusterroles", "clusterrolebindings"):
            path = f"/apis/rbac.authorization.k8s.io/v1/{plural}/spellings-{role.name}"
            server.call("DELETE", path)
    definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    server.call("DELETE", f"{definitions}/words.spellings.example.com")
    server.call("DELETE", f"/api/v1/namespaces/{NAMESPACE}")


def resources(server):
    """Yields (root, resource) for each entry of the discovery documents."""
    groups = server.call("GET", "/apis")["groups"]
    versions = [version["groupVersion"] for group in groups for version in group["versions"]]
    for root in ["/api/v1", *(f"/apis/{version}" for version in versions)]:
        for resource in server.call("GET", root)["resources"]:
            yield root, resource


def resource_routes(listed):
    """Yields the routes of these (root, resource). The first of each shape, such as a namespaced
    kind with all verbs, has all spellings. The others have fewer, unless SPELLINGS_ALL is set."""
    shapes = set()
    for root, resource in listed:
        subresource = resource["name"].partition("/")[2]
        # A kind that lacks some verbs has a handler of its own, and so has each proxy.
        is_ordinary = len(resource["verbs"]) == len(VERBS) or subresource in ("status", "scale")
        is_custom = "example.com" in root
        shape = (resource["namespaced"], subresource, is_custom)
        is_repeated = is_ordinary and shape in shapes and not os.environ.get("SPELLINGS_ALL")
        if is_ordinary:
            shapes.add(shape)
        yield from routes_of(root, resource, some_spellings if is_repeated else all_spellings)


def routes_of(root, resource, spell):
    """The routes of a collection and of its object, or the route of a subresource."""
    plural, _, subresource = resource["name"].partition("/")
    scope = f"/namespaces/{NAMESPACE}" if resource["namespaced"] else ""
    collection = f"{scope}/{plural}"
    item = f"{collection}/{NAME}"
    on_item = {"get": "GET", "update": "PUT", "patch": "PATCH", "delete": "DELETE"}
    if subresource:
        shapes = {f"{item}/{subresource}": on_item | {"create": "POST"}}
    else:
        on_collection = {"list": "GET", "create": "POST", "deletecollection": "DELETE"}
        shapes = {collection: on_collection, item: on_item}

    for rest, methods in shapes.items():
        # Discovery lists all verbs for the proxy of a node, but its pages can only be read.
        verbs = ["get"] if resource["name"] == "nodes/proxy" else resource["verbs"]
        # Without the slash, a proxy answers GET with a redirect.
        path = f"{root}{rest}{'/' if subresource == 'proxy' else ''}{QUERY}"
        usual = [Request(method, path) for verb, method in methods.items() if verb in verbs]
        if subresource == "portforward":
            # Its handler reads other options for each protocol.
            usual = [one._replace(upgrade=upgrade) for one in usual for upgrade in UPGRADES]
        if "watch" in verbs:
            usual.append(Request("GET", f"{root}{collection}{QUERY}&watch=1"))
        yield Route(f"{root}{rest}", usual, spell(root, rest))


def with_prefixes(root, rest):
    return [
        f"{root}{rest}{QUERY}",
        f"{root}{rest}{QUERY}&watch=1",
        f"{root}/watch{rest}{QUERY}",
        f"{root}/proxy{rest}{QUERY}",
        f"/asof/-0s{root}{rest}{QUERY}",
        f"/asof/-0s{root}/watch{rest}{QUERY}",
    ]


def some_spellings(root, rest):
    """Each prefix has every method. The upgrades take turns, so each method has each of them."""
    upgrades = itertools.cycle(UPGRADES)
    pairs = itertools.product(with_prefixes(root, rest), METHODS)
    return [Request(method, path, next(upgrades)) for path, method in pairs]


def all_spellings(root, rest):
    """Each prefix has every method and upgrade. Each odd form of the path has every method."""
    parent, _, last = rest.rpartition("/")
    odd = [
        f"{root}{rest}/",
        f"{root}/watch{rest}/",
        f"{root}/%77atch{rest}",
        f"{root}{parent}//{last}",
        f"{root}{parent}%2F{last}",
        f"{root}{parent}/%{ord(last[0]):02x}{last[1:]}",
        f"{root}{rest}".replace("/api/", "/apis//"),
        f"{root}{rest}".replace(f"/{NAMESPACE}/", "//"),
        f"{root}/watch{rest}".replace(f"/namespaces/{NAMESPACE}", ""),
        f"{root}/namespaces/{NAMESPACE}{rest}",
    ]
    requests = [Request(method, f"{path}{QUERY}") for path in odd for method in METHODS]
    for path in with_prefixes(root, rest):
        requests += [Request(method, path, upgrade) for method in METHODS for upgrade in UPGRADES]
    return list(dict.fromkeys(requests))


def url_route(path, methods):
    """The route of a non-resource URL whose handlers have these methods."""
    parent, _, last = path.rpartition("/")
    paths = [f"{one}{QUERY}" for one in (path, f"{path}/", f"/asof/-0s{path}")]
    # The operator would refuse the options before it finds that these name no operation.
    paths += [f"/{path}", f"{parent}//{last}", f"/healthz/..{path}"]
    paths.append(f"{parent}/%{ord(last[0]):02x}{last[1:]}")
    usual = [Request(method, f"{path}{QUERY}") for method in methods]
    spellings = [Request(method, one) for one in paths for method in METHODS]
    if path.startswith("/rutter/"):
        # The method is a part of an operation's name, which is read after the options.
        others = {"GET", "POST"} - set(methods)
        spellings = [one for one in spellings if one.method.replace("HEAD", "GET") not in others]
    return Route(path, usual, list(dict.fromkeys(spellings)))


def document_routes():
    """The non-resource URLs that Kubernetes has too."""
    paths = ["/api", "/api/v1", "/apis/apps", "/healthz", "/metrics", "/openapi/v3", "/version"]
    return [url_route(path, ["GET"]) for path in [*paths, "/openid/v1/jwks"]]


def operation_routes():
    """The operator's URLs are in no discovery document, so they are taken from the code."""
    code = (ROOT / "control/src/operator/request.rs").read_text()
    operations = re.findall(r'rename = "(GET|POST) ([\w/]+)"', code)
    assert operations, "the operations are no longer in that file"
    for name in dict.fromkeys(name for _, name in operations):
        methods = [method for method, other in operations if other == name]
        yield url_route(f"/rutter/v1/{name}", methods)


def escalations(server, route, roles, counts):
    """Yields a line for each request that gives a role more than the usual spellings do."""
    assert len(served(server, route.usual)) == len(route.usual), (
        f"{route.name}: a usual request is refused"
    )
    # A request that reaches no handler for the administrator reaches none for a role.
    spellings = served(server, route.spellings)
    counts.update(routes=1, requests=len(route.spellings) + len(spellings) * len(roles))

    for role in roles:
        allowed = served(server, route.usual, role).values()
        for request, answer in served(server, spellings, role).items():
            counts.update(served=1)
            if answer not in allowed:
                yield f"{role.name}: {describe(request, answer)}"


def leaks_of_selectors(server):
    """Yields a line for each selector with which a role for one name lists other objects."""
    roles = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{NAMESPACE}/roles"
    for name in (NAME, f" {NAME}", f"{NAME} "):
        server.call("POST", roles, {"metadata": {"name": name}})
    selectors = ["={}", "=={}", "=%20{}", "={}%20", "!={}", "!=x%5C,metadata.name={}"]
    listed = []
    for path in (roles, "/api/v1/componentstatuses"):
        for selector in selectors:
            request = Request("GET", f"{path}?fieldSelector=metadata.name{selector.format(NAME)}")
            server.write(server.encode(request, NAMED_ROLES[0]))
            names = [one["metadata"]["name"] for one in items(server.read("GET")[1])]
            listed += names
            if set(names) - {NAME}:
                yield f"{NAMED_ROLES[0].name}: GET {request.path} lists {names}"
    assert NAME in listed, "the role cannot list its own object"


def items(body):
    return json.loads(body).get("items") or []


def describe(request, answer):
    path = request.path.replace(f"{QUERY}&", "?").removesuffix(QUERY)
    words = [request.method, path, request.upgrade, "answers", str(answer.code), answer.reason]
    return " ".join(filter(None, words))


def main():
    server = connect(sys.argv[1])
    prepare(server)
    found, counts = [], Counter()
    for route in resource_routes(resources(server)):
        found += escalations(server, route, RESOURCE_ROLES, counts)
    for route in [*document_routes(), *operation_routes()]:
        found += escalations(server, route, URL_ROLES, counts)
    found += leaks_of_selectors(server)

    print(", ".join(f"{name}: {count}" for name, count in counts.items()))
    for line in found if "--all" in sys.argv else found[:SHOWN_MAX]:
        print(line)
    assert counts["served"] > counts["routes"], "the roles reach too few handlers"
    if found:
        sys.exit(f"{len(found)} requests give a role too much; add --all to see each")


if __name__ == "__main__":
    main()
