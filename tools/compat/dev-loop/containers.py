"""Clusters inside Docker and Podman, used only from outside."""

import json
import os
import shutil
from pathlib import Path

import development
import engines
import loop
import resets
from tap import equal
from terminal import (
    RUTTER,
    SERVER,
    call_hello,
    cluster,
    deploy_hello,
    duration,
    killed_after,
    page,
    refused,
    run,
    site,
    wait,
)


def address(engine):
    return run(f"{engine} inspect rutter-dev --format '{{{{.NetworkSettings.IPAddress}}}}'").strip()


def local_port(service):
    ports = [one for one in cluster("dev")["loadBalancers"] if one["service"] == service]
    assert ports, "the load balancer has no port yet"
    return ports[0]["localPort"]


def reach_everything():
    call_hello()
    assert "hello-" in page(cluster("dev")["ingress"][0], Host="shop.localhost")
    equal(page(f"http://localhost:{local_port('default/site')}"), "pushed")
    return True


def start(step, engine):
    """Returns the command that has started the cluster, and its registry."""
    up = f"rutter up --name dev --detach --in {engine} --local-registry"
    with step("a missing image gets one line"):
        refused(up, "has no image localhost/rutter-cluster", f"{engine} load")
    run(f'{engine} load <"$CLUSTER_IMAGE" && {up}')
    registry = cluster("dev")["registry"]

    with step("the API, an Ingress, a load balancer and the registry answer on localhost"):
        deploy_hello()
        image = development.BuiltImage(site("pushed"), SERVER).push(registry, "site", "1")
        run(f"""
            kubectl create ingress shop --rule='shop.localhost/*=hello:80'
            kubectl create deployment site --image={image} --port=8080
            kubectl expose deployment site --type=LoadBalancer --port=8000 --target-port=8080""")
        wait("all addresses", reach_everything)
        equal(local_port("default/site"), 8000)
    return up, registry


def use(step, engine):
    up, registry = start(step, engine)
    with step("a pod can reach neither the registry nor the relay"):
        url = f"http://{address(engine)}:{registry.split(':')[1]}/v2/"
        run(
            f"kubectl exec deployment/site -- busybox wget -qO- --header 'Host: localhost' {url}", 1
        )
    with step("it survives a restart of its container at another address"):
        before = address(engine)
        run(f"{engine} kill rutter-dev")
        run(f"{engine} run -d --name filler --entrypoint sleep {image_name()} 1000")
        run(f"{engine} start rutter-dev")
        assert address(engine) != before
        wait("all addresses", reach_everything)
        run(f"{engine} kill filler && {engine} rm filler")
    with step("the debugger's commands work from outside"):
        run("kubectl set image deployment/site site=localhost:1/none:1")
        wait("a cause", lambda: "changed" in run("rutter why deployment/site", code=5))
        run("""
            rutter undo deployment/site --yes && rutter status && rutter blame deployment/site
            rutter asof 5s -- kubectl get pods && rutter export --to incident.tar.gz""")
    with step("down and up keep it, also if they are killed"):
        seconds = {line: duration(line) for line in ("rutter down", up)}
        for fraction in (0.2, 0.6):
            for line in ("rutter down", up):
                if killed_after(fraction * seconds[line], line):
                    run(line)
        wait("all addresses", reach_everything)
    resets.return_and_take_back(step, resets.seed())
    return registry


def image_name():
    return "localhost/rutter-cluster:" + run("rutter --version").split()[1]


def delete(step, engine):
    with step("--delete leaves no container, volume, process or file"):
        run("rutter down --delete")
        equal(run(f"{engine} ps -aq; {engine} volume ls -q | {{ grep rutter || true; }}"), "")
        equal(run('ls "$XDG_STATE_HOME/rutter/clusters" && ls .kube | grep -v cache || true'), "")
        run("pgrep -f '[/]rutter up'", code=1)


def docker(step):
    with engines.docker():
        loop.deploy_with_tilt_and_ko(step, use(step, "docker"))
        delete(step, "docker")
        with step("a user without root gets Docker, and is told so"):
            without_root()
        with step("testcontainers starts the image"):
            start_with_testcontainers()


def without_root():
    home = Path.home() / "nobody"
    home.mkdir()
    for program in (RUTTER, shutil.which("docker"), shutil.which("kubectl")):
        shutil.copy(program, home / ("rutter" if program == RUTTER else Path(program).name))
    shutil.chown(home, "nobody")
    user = f"setpriv --reuid=nobody --regid=nogroup --clear-groups env -i HOME={home} PATH={home}"
    refused(f"{user} rutter up --name dev --detach", "would need root", "--in host")
    os.chmod("/run/docker.sock", 0o666)
    assert "runs in docker, because" in run(f"{user} rutter up --name dev --detach")
    run(f"""
        {user} kubectl run hello --image=rutter.dev/hello
        {user} kubectl wait --for=condition=Ready pod/hello --timeout=60s
        {user} rutter down --delete""")


def start_with_testcontainers():
    # Its reaper is an image on the internet.
    os.environ |= {"TESTCONTAINERS_RYUK_DISABLED": "true", "TC_HOST": "127.0.0.1"}
    from testcontainers.core.container import DockerContainer
    from testcontainers.core.wait_strategies import LogMessageWaitStrategy

    # The daemon of this suite may lack a capability, and then refuses `privileged=True`.
    rights = {
        "cap_add": ["SYS_ADMIN", "NET_ADMIN", "SYS_PTRACE"],
        "security_opt": ["seccomp=unconfined", "apparmor=unconfined"],
        "device_cgroup_rules": ["a *:* rwm"],
        "cgroupns": "private",
    }
    container = DockerContainer(image_name()).with_kwargs(**rights).with_exposed_ports(6443)
    with container.waiting_for(LogMessageWaitStrategy("The cluster is up")):
        config = json.loads(container.exec(["rutter", "kubeconfig", "-o", "json"]).output)
        port = container.get_exposed_port(6443)
        config["clusters"][0]["cluster"]["server"] = f"https://127.0.0.1:{port}"
        Path("test.kubeconfig").write_text(json.dumps(config))
        deploy_hello("--kubeconfig test.kubeconfig")
        wait("the Service", lambda: call_hello("--kubeconfig test.kubeconfig"))


def podman(step):
    with engines.podman():
        use(step, "podman")
        delete(step, "podman")


def rootless(step):
    engines.become_rootless()
    if not Path("/sys/fs/cgroup/cgroup.controllers").exists():
        with step("cgroup v1 gets one line"):
            run('podman load <"$CLUSTER_IMAGE"')
            refused("rutter up --name dev --detach --in podman", "needs cgroup v2")
            run("podman rmi --all && podman system migrate")
    with engines.delegated_cgroup():
        up, _ = start(step, "podman")
        with step("it resumes"):
            run(f"rutter down && {up}")
            wait("all addresses", reach_everything)
        resets.return_and_take_back(step, resets.seed())
        delete(step, "podman")


SCENARIOS = {"docker": docker, "podman": podman, "rootless": rootless}
