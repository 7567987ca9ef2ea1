"""From a changed file to a running pod: the registry, `rutter image load`, and a port-forward."""

import socket
from pathlib import Path

import clusters
import development
import engines
from kubelet import images
from tap import equal, free_ports
from terminal import SERVER, cluster, refused, run, served_by, site, wait

DOCKERFILE = """FROM scratch
ADD base.tar /
COPY index.html /www/
CMD ["/bin/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]
"""
TILTFILE = "docker_build('shop', '.')\nk8s_yaml('shop.yaml')\n"
GO_PROGRAM = (
    'package main\nimport "time"\nfunc main() { println("by ko"); time.Sleep(time.Hour) }\n'
)
# This server ends without reading its input, so the kernel resets each connection.
RESETTING = "busybox nc -ll -p 5432 -e sh -c 'echo hello; busybox sleep 0.3'"


def write_project(text):
    Path("shop").mkdir(exist_ok=True)
    Path("shop/base.tar").write_bytes(site("")[0])
    Path("shop/Dockerfile").write_text(DOCKERFILE)
    Path("shop/index.html").write_text(text)


def runs_with(name, image, text):
    run(f"kubectl run {name} --image={image} --image-pull-policy=IfNotPresent")
    wait(name, lambda: served_by(name) == text)


def deploy_with_tilt_and_ko(step, registry):
    """The current context is that of a cluster with this registry, and Docker runs."""
    with step("Tilt deploys with no setting of its own"):
        write_project("by tilt")
        Path("shop/Tiltfile").write_text(TILTFILE)
        run("kubectl create deployment shop --image=shop --dry-run=client -o yaml >shop/shop.yaml")
        run("cd shop && TILT_DISABLE_ANALYTICS=1 tilt ci --port 0")
        equal(served_by("deployment/shop"), "by tilt")
    with step("ko deploys to the registry that `rutter up` names"):
        Path("go").mkdir()
        Path("go/main.go").write_text(GO_PROGRAM)
        Path("go/go.mod").write_text("module example.com/app\ngo 1.24\n")
        # The default base image is on the internet.
        base = development.BuiltImage(site(""), []).push(registry, "base", "1")
        run(f"""
            cd go && export KO_DOCKER_REPO={registry} KO_DEFAULTBASEIMAGE={base}
            kubectl run app --image=x.y --dry-run=client -o yaml >pod.yaml
            sed -i s,x.y,ko://example.com/app, pod.yaml && ko apply -f pod.yaml""")
        wait("the program of ko", lambda: "by ko" in run("kubectl logs app"))


def registry(step):
    with engines.docker(), engines.podman():
        assert "KO_DOCKER_REPO=localhost:" in run("rutter up --name dev --detach --local-registry")
        host = cluster("dev")["registry"]
        with step("Docker and Podman push, and pods run their images"):
            for engine, flags in (("docker", ""), ("podman", "--tls-verify=false")):
                write_project(engine)
                image = f"{host}/team/shop:{engine}"
                run(f"{engine} build -t {image} shop && {engine} push {flags} {image}")
                runs_with(engine, image, engine)
            run(f"docker pull {host}/team/shop:podman")
        deploy_with_tilt_and_ko(step, host)
        with step("neither a pod, another machine nor a web page reaches it"):
            port = host.split(":")[1]
            gateway = run("kubectl exec docker -- busybox ip route").split()[2]
            for address in (gateway, "198.51.100.2"):
                run(f"kubectl exec docker -- busybox nc -w 2 {address} {port}", code=1)
            for headers in ({"Host": "rebound.example"}, {"Origin": "https://site.example"}):
                equal(clusters.request(f"http://{host}/v2/", headers=headers).status, 403)
        with step("its images outlast a stop, and its ConfigMap ends with its flag"):
            run("rutter down && rutter up --name dev --detach")
            run(f"docker pull {host}/team/shop:docker")
            run("rutter down && rutter up --name dev --detach --forget-flags")
            run("kubectl -n kube-public get configmap local-registry-hosting", code=1)
        run("rutter down --delete")


def image_load(step):
    run("rutter up --name other --detach && rutter up --name dev --detach --nodes 2")
    for name in ("a", "b", "c"):
        files = {"bin": None, "bin/busybox": images.busybox(), "www": None}
        layer = images.archive(files | {"www/index.html": name.encode()})
        Path(f"{name}.tar").write_bytes(images.image(f"{name}:1", layer, {"Cmd": SERVER}))

    with step("several files and a pipe reach each node of the current context's cluster"):
        equal(run("gzip <c.tar | rutter image load a.tar - b.tar").count("docker.io/library/"), 12)
        runs_with("piped", "c:1", "c")
        assert "no images" in run("rutter image list --context rutter-other")
    with step("a name of Docker or Podman is enough"), engines.docker(), engines.podman():
        for engine, name in (("docker", "shop:1"), ("podman", "localhost/shop:2")):
            write_project(engine)
            run(f"{engine} build -t {name} shop && rutter image load {name}")
            runs_with(engine, name, engine)
        refused("rutter image load a.tar shop:3", "neither Docker nor Podman has")
    with step("bad input gets one line"):
        refused("echo text | rutter image load -", "standard input is not a tar archive")
        refused("head -c 9000 a.tar | rutter image load -", "standard input")
        refused("rutter image load a.tar b.tar --name x", "one name", code=2)
        refused("rutter image list --context none", "no cluster")
    run("rutter down --name dev --delete && rutter down --name other --delete")


def port_forward(step):
    run("rutter up --name dev --detach --local-registry")
    built = development.BuiltImage(site(""), ["sh", "-c", RESETTING])
    run(f"kubectl run db --image={built.push(cluster('dev')['registry'], 'db', '1')}")
    run("kubectl wait --for=condition=Ready pod/db --timeout=60s")
    for protocol, uses_websocket in (("WebSocket", "true"), ("SPDY", "false")):
        (port,) = free_ports(1)
        variable = f"KUBECTL_PORT_FORWARD_WEBSOCKETS={uses_websocket}"
        line = ["env", variable, "kubectl", "port-forward", "db", f"{port}:5432"]
        forward = clusters.Process(line, "Forwarding from")
        with step(f"it outlasts the resets of a pod over {protocol}"), forward:
            for _ in range(3):
                with socket.create_connection(("127.0.0.1", port), 30) as connection:
                    equal(connection.recv(6), b"hello\n")
                    connection.sendall(b"unread")
                    equal(connection.recv(1), b"")
            assert forward.poll() is None and "error" not in forward.output(), forward.output()
    run("rutter down --delete")


SCENARIOS = {"registry": registry, "image-load": image_load, "port-forward": port_forward}
