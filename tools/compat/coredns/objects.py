"""The Services and EndpointSlices of the comparison, and the names that they suggest."""

import ipaddress

NAMESPACE = "compat-dns"
DOMAIN = "cluster.local"
PORTS = [
    {"name": "http", "port": 80},
    {"name": "dns", "port": 53, "protocol": "UDP"},
    {"name": "dns-tcp", "port": 53},
    {"name": "stream", "port": 7, "protocol": "SCTP"},
]
ONE_PORT = [{"port": 3306}]
ALIASES = {
    "outside": "www.example.test",
    "dotted": "www.example.test.",
    "to-some": "some.example.test",
    "to-many": "many.example.test",
    "to-missing": "missing.example.test",
    "to-broken": "broken.example.test",
    "inside": f"front.{NAMESPACE}.svc.{DOMAIN}",
    "chain": f"inside.{NAMESPACE}.svc.{DOMAIN}",
    "chain-out": f"outside.{NAMESPACE}.svc.{DOMAIN}",
    "dangling": f"missing.{NAMESPACE}.svc.{DOMAIN}",
    "loop": f"loop.{NAMESPACE}.svc.{DOMAIN}",
    "address": "192.0.2.1",
}


def service(name, **spec):
    """A Service without a selector."""
    metadata = {"name": name, "namespace": NAMESPACE}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


def endpoint(address, ready=True, **fields):
    """One endpoint."""
    return {"addresses": [address], "conditions": {"ready": ready}, **fields}


def endpoint_slice(owner, ports, endpoints, number=0):
    """A slice of the Service `owner`."""
    labels = {"kubernetes.io/service-name": owner}
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": f"{owner}-{number}", "namespace": NAMESPACE, "labels": labels},
        "addressType": "IPv6" if ":" in endpoints[0]["addresses"][0] else "IPv4",
        "ports": ports,
        "endpoints": endpoints,
    }


def manifests():
    """All objects. The last one is the Service `last`."""
    mixed = [
        endpoint("172.20.0.1", hostname="db-0"),
        endpoint("172.20.0.2"),
        endpoint("172.20.0.3", ready=False, hostname="db-2"),
    ]
    twins = [endpoint(f"172.20.1.{host}", hostname="twin") for host in (1, 2)]
    objects = [
        service("front", ports=PORTS),
        endpoint_slice("front", PORTS, mixed),
        service("plain", ports=ONE_PORT),
        service("peers", clusterIP="None", ports=PORTS),
        endpoint_slice("peers", PORTS, mixed),
        endpoint_slice("peers", [{"name": "http", "port": 8080}], twins, 1),
        endpoint_slice("peers", PORTS, [endpoint("2001:db8::1", hostname="db-0")], 2),
        service("six", clusterIP="None", ports=ONE_PORT),
        endpoint_slice("six", ONE_PORT, [endpoint("2001:db8::2")]),
        service("portless", clusterIP="None"),
        endpoint_slice("portless", [], [endpoint("172.20.2.1")]),
        service("empty", clusterIP="None", ports=ONE_PORT),
        service("unready", clusterIP="None", ports=ONE_PORT, publishNotReadyAddresses=True),
        endpoint_slice("unready", ONE_PORT, [endpoint("172.20.3.1", ready=False)]),
    ]
    for number, (name, count) in enumerate([("few", 8), ("some", 50), ("many", 300)]):
        first = ipaddress.ip_address(f"172.{21 + number}.0.1")
        objects.append(service(name, clusterIP="None", ports=PORTS[:1]))
        endpoints = [endpoint(str(first + host)) for host in range(count)]
        objects.append(endpoint_slice(name, PORTS[:1], endpoints))
    objects += [service(name, type="ExternalName", externalName=to) for name, to in ALIASES.items()]
    return [*objects, service("last", ports=ONE_PORT)]


def address_names(address, namespace):
    """The reverse name of an address, and its name as a pod."""
    dashed = address.replace(".", "-").replace(":", "-")
    return [ipaddress.ip_address(address).reverse_pointer, f"{dashed}.{namespace}.pod.{DOMAIN}"]


def suggested_names(stored):
    """The names of a stored Service or slice, and similar ones that may not exist."""
    metadata = stored["metadata"]
    namespace = metadata["namespace"]
    owner = metadata.get("labels", {}).get("kubernetes.io/service-name", metadata["name"])
    own = f"{owner}.{namespace}.svc.{DOMAIN}"
    spec = stored.get("spec", stored)
    names = [own]
    if spec.get("clusterIP", "None") != "None":
        names += address_names(spec["clusterIP"], namespace)
    for port in spec.get("ports") or []:
        names.append(f"_{port.get('name', '')}._{port['protocol'].lower()}.{own}")
    for one in stored.get("endpoints", [])[:3]:
        address = one["addresses"][0]
        dashed = address.replace(".", "-").replace(":", "-")
        names += [f"{label}.{own}" for label in (dashed, one.get("hostname", dashed))]
        names += address_names(address, namespace)
    if owner in ("front", "peers", "outside"):
        prefixes = "x _tcp _http._udp http.tcp _x._tcp _http._tcp.db-0 *"
        names += [f"{prefix}.{own}" for prefix in prefixes.split()]
        names.append(own.upper())
    return names


def other_names():
    """The names that belong to no Service."""
    inner = f"""svc pod dns ns.dns dns-version x {NAMESPACE}.svc {NAMESPACE}.pod x.{NAMESPACE}.svc
        x.{NAMESPACE}.pod x.1-2-3-4.{NAMESPACE}.pod kube-public.svc absent.svc absent.pod
        x.absent.svc 1-2-3-4.absent.pod"""
    outer = ["9.9.9.9.in-addr.arpa", "96.10.in-addr.arpa", "mycluster.local"]
    return [DOMAIN, *(f"{name}.{DOMAIN}" for name in inner.split()), *outer]
