"""Backups of volumes on one host: what they keep, and how they fail."""

import json
import subprocess
import time

import cluster
import development
from network import GATEWAY, ROOT, wait
from scenarios import required
from tap import equal, step

KEYS = {"AWS_ACCESS_KEY_ID": "only-a-test", "AWS_SECRET_ACCESS_KEY": "only-for-this-test"}
PASSPHRASE = {"RUTTER_BACKUP_PASSPHRASE": "a passphrase with ' and $x"}
RESTIC = 'RESTIC_PASSWORD="$RUTTER_BACKUP_PASSPHRASE" restic --repo backup/volumes'
# Each transaction adds the next number, so a copy with a hole in its journal would show.
WRITER = """
while :; do
  psql --host=/tmp --quiet --command 'insert into orders select count(*) + 1 from orders' || exit
done"""
FILES_POD = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: files}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: IMAGE
    command: [sleep, "3600"]
    env: [{name: RUTTER_BACKUP_COMMAND, value: ". /data/hook"}]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]
""".replace("IMAGE", cluster.IMAGE)
ODD_FILES = r"""
mkdir -p "a dir/empty" closed; : >empty; : >hook
head -c 5000000 /dev/urandom >"a dir/large"; ln "a dir/large" second-name
printf x >$'100%\n\xff"'; printf old >same-size; ln -s /etc/passwd link; mkfifo pipe
truncate -s 50M sparse; printf end >>sparse
printf x >closed/secret; chown -R 12:34 closed; chmod 0 closed/secret; chmod 2500 closed
python3 -c 'import os; os.setxattr("empty", "user.note", b"\xff")'
touch -d 2001-02-03 same-size
"""
# All that a restore must give back. The second line has the contents.
FINGERPRINT = r"""
find . ! -type d -printf '%p %y %m %U:%G %s %n %T@ %l\n' | sort | cat -v
find . -type d -printf '%p %m %U:%G %T@\n' | sort
python3 -c 'import os; print(os.getxattr("empty", "user.note"))'
"""
CONTENTS = "find . -type f -exec sha256sum {} + | sort | cat -v"


def minio():
    line = [ROOT / "tools/scripts/conda-package", "minio-server=2025.01"]
    return subprocess.check_output(line, text=True).strip() + "/minio"


def start_s3(network, size="2G"):
    outside = network.outside
    user, password = KEYS.values()
    outside.run(f"mkdir s3; mount -t tmpfs -o size={size} s3 s3")
    account = f"MINIO_ROOT_USER={user} MINIO_ROOT_PASSWORD={password} MINIO_BROWSER=off"
    outside.daemon(
        "s3", f"env {account} MINIO_UPDATE=off {minio()} server --address {GATEWAY}:9000 s3"
    )
    wait("S3 answers", lambda: outside.succeeds(f"curl -fs {GATEWAY}:9000/minio/health/cluster"))


def sql(host, query):
    line = f"kubectl {' '.join(development.QUERY)} '{query}'"
    return wait(query, lambda: host.run(line)).strip()


def rows(host):
    return int(sql(host, "select count(*) from orders"))


def start_database(host):
    (host.home / "db.yaml").write_text(development.DATABASE)
    (host.home / "writer.sh").write_text(WRITER)
    host.run("kubectl apply -f db.yaml")
    sql(host, "create table orders (id bigint primary key)")
    host.daemon("writer", "bash -c 'kubectl exec -i db-0 -- sh <writer.sh'")
    wait("it writes", lambda: rows(host) > 10)


def backup(host, flags="--to backup"):
    """Returns the result for the only volume."""
    [volume] = json.loads(host.run(f"rutter backup {flags} --output json"))["volumes"]
    return volume


def failure(host, command, code=1):
    """Returns the error of a command, which must be one line with a remedy."""
    printed = host.run(f"{command} 2>&1 >/dev/null || echo code $?", seconds=150).splitlines()
    assert printed[-1:] == [f"code {code}"] and "; " in printed[-2], printed
    return printed[-2]


def problems(host):
    found = json.loads(host.run("rutter status --output json || true"))["problems"]
    return {problem["name"]: problem["text"] for problem in found}


def require_same_as_restic(host, volume):
    host.run(f"rm -rf out; {RESTIC} restore latest --tag claim=default/files --target out")
    equal(host.run(f"cd out/files; {CONTENTS}"), host.run(f"cd {volume}; {CONTENTS}"))


def scenario(network):
    host = network.add_host()
    host.environment |= KEYS | PASSPHRASE
    with required("a pod has a volume with odd files"):
        cluster.up(host)
        cluster.load_image(host)
        (host.home / "files.yaml").write_text(FILES_POD)
        host.run("kubectl apply -f files.yaml; kubectl wait --for=condition=Ready pod/files")
        volume = host.run("echo .rutter/nodes/n1/storage/pvc-*").strip()
        host.run(f"cd {volume}\n{ODD_FILES}")
        # A file that has just been written is fetched again by the next backup.
        time.sleep(3)

    with step("`rutter status` counts no backup without the volumes"):
        host.run("rutter backup --to backup --no-volumes")
        printed = host.run("rutter status")
        assert ", last backup" not in printed and "files of default/files" in printed, printed

    with required("the stock restic reads the files of a backup"):
        assert backup(host)["fetchedBytes"] > 55_000_000
        require_same_as_restic(host, volume)
        assert ", last backup" in host.run("rutter status")

    with step("a second backup fetches only what has changed, even with its old size and time"):
        equal(backup(host)["fetchedBytes"], 0)
        host.run(f"""cd {volume}; printf new >same-size; touch -d 2001-02-03 same-size
            rmdir 'a dir/empty'; echo file >'a dir/empty'; rm link; mkdir link""")
        assert 0 < backup(host)["fetchedBytes"] < 100
        require_same_as_restic(host, volume)
        assert int(host.run("du -sk .cache/rutter/backups/*/volumes").split()[0]) < 1_000

    with step("a container's command runs first, and its failure leaves the backup incomplete"):
        host.run(f"echo 'echo ran >/data/dump; echo no dump >&2; false' >{volume}/hook")
        assert "pod files has failed: no dump" in failure(host, "rutter backup --to backup", 6)
        assert "default/files" in problems(host)["backup-incomplete"]
        assert 'persistentvolumeclaim="files"} 1' in host.run("kubectl get --raw /metrics")
        equal(host.run(f"{RESTIC} dump latest /files/dump"), "ran\n")
        host.run(f": >{volume}/hook")
        backup(host)
        equal(problems(host), {})

    with step("a copy is of one instant while a pod writes"):
        count = "i=0; while :; do i=$((i+1)); echo $i >>/data/first; echo $i >>/data/last; done"
        host.daemon("counter", f"kubectl exec files -- sh -c 'echo $$ >/tmp/pid; {count}'")
        time.sleep(1)
        assert backup(host)["pauseMs"] > 0
        host.run("kubectl exec files -- sh -c 'kill $(cat /tmp/pid)'")
        first, last = (
            int(host.run(f"{RESTIC} dump latest /files/{name} | wc -l"))
            for name in ("first", "last")
        )
        assert first > 0 and first - last in (0, 1), (first, last)

    with step("kill -9 at any point harms no backup"):
        for seconds in (0.2, 0.6, 1, 1.5, 2, 2.5, 3, 4):
            host.run(f"head -c 3000000 /dev/urandom >{volume}/random")
            host.run(f"timeout -s KILL {seconds} rutter backup --to backup", check=False)
        backup(host)
        require_same_as_restic(host, volume)
        assert "is intact" in host.run("rutter backup --verify --to backup")

    with step("--keep deletes old snapshots, and the newest is whole"):
        time.sleep(6)
        backup(host, "--to backup --keep 5s")
        equal(len(json.loads(host.run(f"{RESTIC} snapshots --json"))), 1)
        require_same_as_restic(host, volume)

    with step("a lost volume gets its files back exactly, and a present one keeps its own"):
        before = host.run(f"cd {volume}\n{FINGERPRINT}\n{CONTENTS}")
        assert "No volume" in host.run("rutter recover --volumes --from backup")
        cluster.purge(host)
        host.run("rm -r .rutter/nodes")
        cluster.up(host)
        assert "does not have its directory" in failure(host, "rutter backup --to backup", 6)
        assert "default/files on node n1" in host.run("rutter recover --volumes --from backup")
        equal(host.run(f"cd {volume}\n{FINGERPRINT}\n{CONTENTS}"), before)
        cluster.load_image(host)
        wait("the pod runs", lambda: host.succeeds("kubectl exec files -- test -f /data/sparse"))

    with step("`rutter why` raises no alarm after a resume"):
        cluster.purge(host)
        cluster.up(host)
        wait("the pod runs", lambda: host.succeeds("kubectl exec files -- true"))
        host.run("kubectl wait --for=condition=Ready pod/files; rutter why pod/files")

    with step("a backup in a pod gives no warning"):
        host.run("""
            kubectl create clusterrolebinding all --clusterrole=cluster-admin \\
              --serviceaccount=default:default
            kubectl run backup --image=rutter.dev/hello --restart=Never \\
              --env RUTTER_BACKUP_PASSPHRASE=only-a-test \\
              --command -- rutter backup --to /tmp/backup --no-volumes""")
        host.run("kubectl wait pod/backup --for=jsonpath='{.status.phase}'=Succeeded --timeout=80s")
        equal(host.run("kubectl logs backup | grep -v '^up to revision' || true"), "")

    check_failures(network, host, volume)


def check_failures(network, host, volume):
    with step("a missing restic is named, and the log is still copied"):
        without = "PATH=$PWD/bin rutter backup --to other"
        assert "restic is not on PATH; install it" in failure(host, without, 6)
        host.run("rutter log --dir other")

    with step("a damaged file is found"):
        host.run("""cp -a backup damaged; pack=$(ls -S damaged/volumes/data/*/* | sed -n 1p)
            printf XXXX | dd of=$pack bs=1 seek=1000 conv=notrunc""")
        print("#", failure(host, "rutter backup --verify --to damaged"))

    bucket = f"s3:http://{GATEWAY}:9000/backups"
    to_bucket = f"rutter backup --to {bucket}"
    with step("an unreachable bucket is named"):
        assert "connection refused" in failure(host, to_bucket)

    start_s3(network, "300M")
    with step("a wrong passphrase and a wrong key are named"):
        backup(host, f"--to {bucket}")
        assert "is wrong" in failure(host, f"RUTTER_BACKUP_PASSPHRASE=another-one {to_bucket}")
        assert "$AWS_SECRET_ACCESS_KEY" in failure(host, f"AWS_SECRET_ACCESS_KEY=other {to_bucket}")

    with step("a full bucket is named, and its earlier backup stays intact"):
        host.run(f"head -c 30000000 /dev/urandom >{volume}/random")
        network.outside.run(
            "fallocate -l $(($(df -B1 --output=avail s3 | tail -1) - 12000000)) s3/.filler"
        )
        print("#", error := failure(host, to_bucket, 6))
        assert "free some space" in error
        network.outside.run("rm s3/.filler")
        assert "is intact" in host.run(f"{to_bucket} --verify")

    with step("the cache keeps no log, and a member creates no backup in place of a lost disk"):
        equal(host.run("find .cache/rutter -name keys.json"), "")
        lost = "rutter backup --scheduled --continued --to local:unmounted"
        assert "unmounted does not have the earlier backups" in failure(host, lost)
