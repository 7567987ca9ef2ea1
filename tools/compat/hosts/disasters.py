"""Machines that die, and the backups that bring them back. Each scenario gets a Network."""

import contextlib
import json
import re
import subprocess
import time

import backups
import cluster
import development
from backups import KEYS, PASSPHRASE, rows, sql, start_database, start_s3
from network import GATEWAY, HERE, TOOLS, Host, wait
from scenarios import required
from tap import equal, step

BUCKET = f"s3:http://{GATEWAY}:9000/backups"
SCHEDULE = f"--backup-to {BUCKET} --backup-every 1h"
SITE = """
kubectl create deployment web --image=rutter.dev/hello --port=8080 --replicas=3
kubectl expose deployment web --port=80 --target-port=8080
kubectl create ingress web --rule='web.test/*=web:80'
kubectl rollout status deployment/web
"""
# An election or the timeout of a session comes before the ten seconds that a node may be silent.
REMOVAL_SECONDS_MAX = 30
ISSUERS = """apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
jwt:
- issuer: {url: "https://login.test", audiences: [shop]}
  claimMappings: {username: {claim: sub, prefix: ""}}
"""


def download():
    """The hosts have no way to a mirror."""
    backups.minio()
    development.postgres_archive()
    development.unpacked("wireguard", "wireguard-go", "wireguard-tools")


def add_machine(network):
    host = network.add_host()
    host.environment |= KEYS | PASSPHRASE
    cluster.use_member(host)
    return host


def start_machines(network, flags=""):
    """Three machines, each with a member and a node."""
    hosts = [add_machine(network) for _ in range(3)]
    first = hosts[0]
    join = f"--join {first.address}:6543"
    with required("three machines form a cluster"):
        cluster.start_member(first, "m1", f"--found {flags}")
        for number, host in enumerate(hosts, 1):
            if host is not first:
                token = cluster.token(first, "member")
                cluster.start_member(host, f"m{number}", f"{join} {token} {flags}")
            cluster.start_node(host, f"n{number}", f"{join} {cluster.token(first, 'node')}")
    return hosts


def listed(host):
    entries = cluster.get(host, "ingress web")["status"]["loadBalancer"].get("ingress", [])
    return [entry["ip"] for entry in entries]


def await_addresses(host, hosts):
    wanted = sorted(one.address for one in hosts)
    wait(f"the Ingress lists {wanted}", lambda: sorted(listed(host)) == wanted)


def require_site(network, address):
    request = f"curl -fsS -m 2 -H 'Host: web.test' http://{address}/"
    wait(f"{address} answers", lambda: network.outside.run(request))


@contextlib.contextmanager
def visitors(network, hosts):
    """Fails if a request to one of these hosts fails within the block."""
    outside = network.outside
    addresses = " ".join(host.address for host in hosts)
    for host in hosts:
        require_site(network, host.address)
    outside.run(": >visitor.log")
    outside.daemon("visitor", f"python3 {HERE}/visitor.py web.test {addresses}")
    time.sleep(1)
    try:
        yield
    finally:
        outside.stop_daemon("visitor")
    results = json.loads(outside.log("visitor"))
    print(f"# {results}")
    assert all(one["served"] > 20 and not one["failed"] for one in results.values()), results


def status(host):
    return json.loads(host.run("rutter status --output json || true"))


def site(network):
    hosts = start_machines(network)
    with required("an Ingress lists each machine, and each answers"):
        hosts[0].run(SITE)
        await_addresses(hosts[0], hosts)
        for host in hosts:
            require_site(network, host.address)

    proxy = "--namespace kube-system deployment/rutter-ingress"
    with step("a restart of the proxy loses no request"), visitors(network, hosts):
        hosts[0].run(f"kubectl rollout restart {proxy}; kubectl rollout status {proxy}")
        time.sleep(3)

    for number, victim in enumerate(hosts, 1):
        others = [host for host in hosts if host is not victim]
        with step(f"machine {number} dies: no other loses a request"), visitors(network, others):
            time.sleep(1)
            network.kill(victim)
            killed = time.monotonic()
            await_addresses(others[0], others)
            seconds = time.monotonic() - killed
            print(f"# its address has left the list after {seconds:.1f} s")
            time.sleep(2)
        with step(f"machine {number} has left the list in time"):
            assert seconds < REMOVAL_SECONDS_MAX, seconds
        with required(f"machine {number} returns"):
            network.revive(victim)
            cluster.start_member(victim, f"m{number}")
            cluster.start_node(victim, f"n{number}")
            await_addresses(victim, hosts)
            victim.run("kubectl rollout status deployment/web")

    first, second, _ = hosts
    with step("`rutter status` names a member with other settings"):
        second.stop_daemon("member")
        (second.home / "issuers.yaml").write_text(ISSUERS)
        cluster.start_member(second, "m2", "--authentication-config issuers.yaml --tls-san a.test")
        found = status(first)
        [text] = [one["text"] for one in found["problems"] if one["name"] == "members-differ"]
        assert re.search(r"--authentication-config: version \w+ on m2, not set on m1 and m3", text)
        assert any("--tls-san: a.test on m2" in notice for notice in found["notices"]), found
        assert "--authentication-config, --tls-san" in second.run("rutter member add")

    with step("`rutter why` names the proxy when that is at fault"):
        first.run(f"kubectl scale --replicas=0 {proxy}")
        wait("the Ingress has no address", lambda: not listed(first))
        answer = first.output("rutter why ingress/web")
        assert "deployment/rutter-ingress" in answer and "Healthy" not in answer, answer


def destroy(network, host):
    """The machine and its disk are gone. Its cgroups are the real machine's, so they are purged."""
    network.kill(host)
    host.boot()
    host.at_shutdown.close()
    host.run("rm -rf member node")


def await_backup(host, after=""):
    """Returns the time of a complete backup that is later than `after`."""
    return wait("a backup", lambda: (last := status(host)["backup"] or "") > after and last)


def load_database_image(host):
    host.run(f"rutter image load {development.postgres_archive()} --dir node")


def follow_instructions(host, printed):
    """Runs the commands that `rutter retire` has printed, with this machine's values."""
    text = printed.replace("\\\n", "").replace("ADDR", host.address)
    host.run("\n".join(re.findall(r"(?m)^ +(\(umask.*)", text)))
    member = re.search(r"rutter (control .*)", text)[1].replace("--dir DIR", SCHEDULE)
    cluster.start(host, "member", member, "member", "serves the API")
    node = re.search(r"rutter (node .*)", text)[1].replace("--dir NODE_DIR", "")
    host.at_shutdown.callback(cluster.purge, host, "node", "node")
    cluster.start(host, "node", node, "node", "runs pods")
    load_database_image(host)


def loss(network):
    """Follows docs/guides/operations/machines-lost.md."""
    start_s3(network)
    hosts = start_machines(network, SCHEDULE)
    with required("a database with a writer runs, and the site answers"):
        for host in hosts:
            load_database_image(host)
        start_database(hosts[0])
        hosts[0].run(SITE)
        await_addresses(hosts[0], hosts)

    with required("the members have made a backup, and `rutter status` names what it lacks"):
        await_backup(hosts[0])
        notices = status(hosts[0])["notices"]
        assert any("default/data-db-0: it is newer" in notice for notice in notices), notices

    with required("a backup to S3 copies the database while it writes"):
        committed = rows(hosts[0])
        print("#", hosts[0].run(f"rutter backup --to {BUCKET}").splitlines()[-1])
        assert not [notice for notice in status(hosts[0])["notices"] if "lacks" in notice]

    node = cluster.get(hosts[0], "pod db-0")["spec"]["nodeName"]
    victim = hosts[int(node[1:]) - 1]
    helper = next(host for host in hosts if host is not victim)
    with step("a machine that runs is not retired"):
        assert "answers; make a backup" in helper.output(f"rutter retire {node} --yes")

    with required("a dead machine is retired, and its successor gets the database"):
        destroy(network, victim)
        wait("its node is NotReady", lambda: helper.run(f"rutter retire {node} --dry-run"))
        printed = helper.run(f"rutter retire {node} --yes")
        assert f"Member m{node[1:]} is removed" in printed and "default/data-db-0" in printed
        successor = add_machine(network)
        follow_instructions(successor, printed)
        hosts = [successor if host is victim else host for host in hosts]
        assert rows(helper) >= committed
        await_addresses(helper, hosts)

    with required("all three are lost, and three commands bring everything back"):
        committed = rows(helper)
        helper.run(f"rutter backup --to {BUCKET}")
        for host in hosts:
            destroy(network, host)
        new = add_machine(network)
        new.run(f"rutter recover --from {BUCKET} --to member --name m1 --yes")
        cluster.start_member(new, "m1", SCHEDULE)
        new.at_shutdown.callback(cluster.purge, new, "node", "node")
        new.run(f"kubectl wait node/{node} --for=condition=Ready=Unknown --timeout=80s")
        token = new.run(f"rutter token --dir member --node {node}").strip()
        start = f"rutter node --name {node} --dir node --join {new.address}:6543"
        new.daemon("node", f"env RUTTER_TOKEN={token} {start}")
        wait("the node runs", lambda: new.run("grep 'runs pods' node.log || ! cat node.log"))
        load_database_image(new)
        assert rows(new) >= committed
        equal(sql(new, "select count(*) = max(id) from orders"), "t")
        require_site(network, new.address)

    with step("the stock restic and `--dir` read the bucket"):
        restic = f"RESTIC_PASSWORD=$RUTTER_BACKUP_PASSPHRASE restic --repo {BUCKET}"
        version = f"{restic} dump --tag claim=default/data-db-0 latest /files/db/PG_VERSION"
        equal(new.run(version).strip(), "15")
        assert "statefulset/db" in new.run(f"rutter log statefulsets --dir {BUCKET}")
        assert "is intact" in new.run(f"rutter backup --verify --to {BUCKET}")


def wireguard(network):
    """Follows the recipe of docs/getting-started/k3s.md. The second node is behind NAT."""
    public, router = network.add_host(), network.add_host()
    hidden = Host(network.directory / "hidden", "192.168.7.2")
    network.hosts.append(hidden)
    cluster.use_member(public)
    pair = f"ip link add inner up type veth peer name eth0 netns {hidden.unshare.pid}"
    subprocess.run(
        ["nsenter", f"--target={router.unshare.pid}", "--net", *pair.split()], check=True
    )
    router.run("""
        ip address add 192.168.7.1/24 dev inner
        echo 1 >/proc/sys/net/ipv4/ip_forward
        iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE""")
    hidden.run("""
        ip address add 192.168.7.2/24 dev eth0
        ip link set eth0 up
        ip route add default via 192.168.7.1""")

    with required("the machines are connected with wireguard-go"):
        programs = TOOLS / "wireguard/usr/bin"
        wg = programs / "wg"
        keys = [
            host.run(f"umask 077; {wg} genkey | tee key | {wg} pubkey") for host in (public, hidden)
        ]
        call = f"endpoint {public.address}:51820 persistent-keepalive 25"
        for host, own, peer, options in ((public, 1, 2, ""), (hidden, 2, 1, call)):
            host.run(f"""
                {next(programs.glob("wireguard*"))} wg0 >/dev/null 2>&1
                {wg} set wg0 listen-port 51820 private-key key \\
                  peer {keys[peer - 1].strip()} allowed-ips 100.64.0.{peer}/32 {options}
                ip address add 100.64.0.{own}/24 dev wg0
                ip link set wg0 up""")

    with required("both nodes join through it"):
        member = "control --name m1 --found --api 100.64.0.1:6443 --link 100.64.0.1:6543"
        cluster.start(public, "member", member, "member", "serves the API")
        external = f"--node-external-ip {public.address}"
        for number, host, more in ((1, public, external), (2, hidden, "")):
            flags = f"--join 100.64.0.1:6543 --node-ip 100.64.0.{number} {more}"
            cluster.start_node(host, f"n{number}", f"{flags} {cluster.token(public, 'node')}")
        cluster.load_image(hidden, "node")
        cluster.load_image(public, "node")

    with step("pods of both answer at the external address"):
        public.run(SITE)
        wait("it is listed", lambda: public.address in listed(public))
        request = f"curl -fsS -m 2 -H 'Host: web.test' http://{public.address}/"
        answers = f"for _ in 1 2 3 4 5 6; do {request}; done"
        wait(
            "both answer",
            lambda: set(re.findall(r"node (n\d)", network.outside.run(answers))) == {"n1", "n2"},
        )

    with step("large packets pass in both directions, and exec reaches the node behind NAT"):
        serve = "head -c 3000000 /dev/urandom >/tmp/big; httpd -f -p 80 -h /tmp"
        for name in ("n1", "n2"):
            spec = json.dumps({"spec": {"nodeName": name, "terminationGracePeriodSeconds": 0}})
            options = f"--image={cluster.IMAGE} --overrides='{spec}'"
            public.run(f"kubectl run {name} {options} --command -- sh -c '{serve}'")
        public.run("kubectl wait --for=condition=Ready pod/n1 pod/n2 --timeout=80s")
        for client, server in (("n1", "n2"), ("n2", "n1")):
            address = cluster.get(public, f"pod {server}")["status"]["podIP"]
            fetch = f"kubectl exec {client} -- wget -qO- http://{address}/big | wc -c"
            wait(
                f"{client} reads from {server}",
                lambda fetch=fetch: int(public.run(fetch)) == 3_000_000,
            )


SCENARIOS = {"site": site, "loss": loss, "backups": backups.scenario, "wireguard": wireguard}
