"""The official Python client of the Model Context Protocol calls each tool of `rutter mcp`: on a
real cluster as its administrator and as a user of `rutter kubeconfig --user`, and on a recording.
The suite also checks what such a user may not do or learn."""

import asyncio
import base64
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import mcp

sys.path.append(str(Path(__file__).resolve().parents[1]))
from tap import done, equal, eventually, free_ports, step

# isort: split
import clusters

RUTTER = os.environ["RUTTER"]
KUBECTL = f"{os.environ['COMPAT_TOOLS']}/kubectl-1.35"
TOOLS = ["why", "changes", "object", "forecast", "check", "preview_undo"]
# Each value of a Secret begins with this, and Base64 encodes it alike in all of them.
CANARY = "canary-7c1e9"
PROBLEM = "Result: there is a problem"


def manifest(kind, name, version="v1", **fields):
    return json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields})


def workload(kind, name, container=None, **spec):
    labels = {"app": name}
    pod = {
        "terminationGracePeriodSeconds": 1,
        "containers": [{"name": name, "image": "rutter.dev/hello", **(container or {})}],
    }
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec |= {"selector": {"matchLabels": labels}, "template": template}
    return manifest(kind, name, "apps/v1", spec=spec)


def secret(name, value):
    return manifest("Secret", name, stringData={"PORT": value})


def has(text, *parts):
    for part in parts:
        assert part in text, f"{part!r} is not in:\n{text}"


def lacks(text, *parts):
    for part in parts:
        assert part not in text, f"{part!r} is in:\n{text}"


def run(kubeconfig, program, line, code=0, stdin=None):
    """Returns the standard output, or after a failure all that the program has printed."""
    environment = os.environ | {"KUBECONFIG": str(kubeconfig), "HOME": str(Path.cwd())}
    words = [program, *line.split()]
    ended = subprocess.run(
        words, input=stdin, capture_output=True, text=True, env=environment, check=False
    )
    printed = ended.stdout + ended.stderr
    assert ended.returncode == code, f"{line} exited with {ended.returncode}:\n{printed}"
    return printed if code else ended.stdout


def kubectl(line, code=0, stdin=None, user="cluster/kubeconfig"):
    return run(user, KUBECTL, f"-n shop {line}", code, stdin)


def rutter(line, code=0, stdin=None, user="cluster/kubeconfig"):
    return run(user, RUTTER, line, code, stdin)


def issue(name, flags, by="cluster/kubeconfig"):
    """Returns the file of a new kubeconfig."""
    file = Path(tempfile.mkstemp(dir=".")[1])
    file.write_text(rutter(f"kubeconfig --user {name} {flags}", user=by))
    return file


class Assistant:
    """A session that judges each answer's size, and searches it for the values of Secrets."""

    def __init__(self, *flags, mode="auto"):
        server = mcp.StdioServerParameters(command=RUTTER, args=["mcp", "-n", "shop", *flags])
        self.client = mcp.Client(server, mode=mode)

    async def __aenter__(self):
        await self.client.__aenter__()
        return self

    async def __aexit__(self, *problem):
        await self.client.__aexit__(*problem)

    async def call(self, tool, arguments, is_error):
        result = await self.client.call_tool(tool, arguments)
        [content] = result.content
        assert result.is_error == is_error, f"{tool} {arguments}:\n{content.text}"
        assert 0 < len(content.text.encode()) < 25_000, len(content.text)
        lacks(content.text, CANARY, base64.b64encode(CANARY.encode()).decode())
        return content.text

    async def ask(self, tool, **arguments):
        return await self.call(tool, arguments, False)

    async def refused(self, tool, **arguments):
        text = await self.call(tool, arguments, True)
        has(text, "; ")
        return text


def fill():
    """Builds a shop whose `web` crashes, and prints a value of its Secret."""
    kubectl("create namespace shop")
    size = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    mount = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    claims = [{"metadata": {"name": "data"}, "spec": size}]
    for text in [
        manifest("ConfigMap", "settings", data={"MODE": "fast"}),
        manifest("ConfigMap", "large", data={f"key{at}": "x" * 60 for at in range(900)}),
        manifest("ConfigMap", "sh.helm.release.v1.shop.v1", data={"release": f"{CANARY}-helm"}),
        secret("login", f"{CANARY}-first"),
        secret("login", f"{CANARY}-second"),
        workload("StatefulSet", "db", mount, volumeClaimTemplates=claims),
        workload("Deployment", "web", {"envFrom": [{"secretRef": {"name": "login"}}]}),
    ]:
        kubectl("apply -f -", stdin=text)
    kubectl("rollout status statefulset/db --timeout=120s")
    restarts = "get pods -l app=web -o jsonpath={..restartCount}"
    eventually("web crashes", lambda: kubectl(restarts) not in ("", "0"), 120)
    rutter("mark -n shop before")
    kubectl('patch configmap settings -p {"data":{"MODE":"slow"}}')


async def each_tool(assistant, who):
    with step(f"{who}: why"):
        has(await assistant.ask("why"), "deployment/web", PROBLEM)
        lacks(await assistant.ask("why", object="statefulset/db"), PROBLEM)
    with step(f"{who}: changes"):
        text = await assistant.ask("changes", object="configmap/settings", limit=1)
        has(text, "data.MODE", "fast", "slow", "for earlier changes")
    with step(f"{who}: an object in the past"):
        created = await assistant.ask("changes", object="configmap/settings")
        revision = int(next(line for line in created.splitlines() if "created" in line).split()[0])
        has(await assistant.ask("object", object="cm/settings", at=revision), "MODE: fast")
        has(await assistant.ask("object", object="cm/settings"), "MODE: slow")
    with step(f"{who}: a long answer is cut, and says how to narrow it"):
        text = await assistant.ask("object", object="configmap/large")
        has(text, "key0:", "This answer is cut", "one `field`", "name: large")
    with step(f"{who}: forecast"):
        text = await assistant.ask("forecast", change="delete", object="pvc/data-db-0")
        has(text, "data-db-0, which pod/db-0 mounts, would be deleted", PROBLEM)
        text = await assistant.ask("forecast", change="scale", object="sts/db", replicas=2)
        has(text, "1 pod would start")
        lacks(text, PROBLEM)
        new = workload("Deployment", "api", replicas=2)
        has(await assistant.ask("forecast", change="apply", manifests=new), "2 pods would start")
    with step(f"{who}: check"):
        wrong = workload("Deployment", "api", replicas=-1)
        has(await assistant.ask("check", manifests=wrong), "spec.replicas", PROBLEM)
        has(await assistant.ask("check", manifests=workload("Deployment", "api")), "Errors: 0")
    with step(f"{who}: the preview of an undo"):
        has(await assistant.ask("preview_undo", changes="configmap/settings"), "data.MODE", "fast")
        has(kubectl("get configmap settings -o yaml"), "MODE: slow")


async def no_secrets(assistant, who):
    with step(f"{who}: no answer has a value of a Secret"):
        for name in ["secret/login", "configmap/sh.helm.release.v1.shop.v1"]:
            has(await assistant.ask("object", object=name, all=True), "(hidden)")
            await assistant.ask("changes", object=name, all=True)
        await assistant.ask("changes", all_namespaces=True, all=True, limit=1000)
        new = secret("login", f"{CANARY}-third")
        await assistant.ask("forecast", change="apply", manifests=new)
        invalid = manifest("Secret", "login", data={"PORT": f"{CANARY}!"})
        await assistant.ask("check", manifests=invalid)
        await assistant.refused("forecast", change="apply", manifests=invalid)


async def as_administrator(assistant):
    with step("each tool is marked as one that only reads"):
        tools = (await assistant.client.list_tools()).tools
        equal([tool.name for tool in tools if tool.annotations.read_only_hint], TOOLS)
        equal(len(tools), len(TOOLS))
    await each_tool(assistant, "administrator")
    await no_secrets(assistant, "administrator")
    with step("the preview of a Secret, and the output of its pod, have no value"):
        has(await assistant.ask("preview_undo", changes="secret/login"), "data.PORT")
        has(kubectl("logs deployment/web"), CANARY)
        has(await assistant.ask("why", object="deployment/web"), "***")
    with step("a forecast names the data of a namespace and of a lost node"):
        text = await assistant.ask("forecast", change="delete", object="namespace/shop")
        has(text, "data-db-0", "keep it for a day", PROBLEM)
        has(await assistant.ask("forecast", change="lose", object="n1"), "lost with node/n1")
        has(await assistant.ask("forecast", change="drain", object="node/n1"), "statefulset/db")
    with step("why does not promise a new value of a deleted Secret"):
        kubectl("create secret generic extra --from-literal=A=b")
        source = {"envFrom": [{"secretRef": {"name": "extra"}}]}
        kubectl("apply -f -", stdin=workload("Deployment", "worker", source))
        kubectl("rollout status deployment/worker --timeout=120s")
        # A container's start has whole seconds, and must come before the deletion.
        await asyncio.sleep(2)
        kubectl("delete secret extra")
        has(await assistant.ask("why", object="deploy/worker"), "lacks secret/extra")
        kubectl("delete deployment worker")
    with step("bad arguments name the next step, and become neither flags nor files"):
        has(await assistant.refused("why", object="deployment/wbe"), "deployment/web")
        has(await assistant.refused("changes", since="a while"), "invalid moment")
        await assistant.refused("preview_undo", changes="configmap/settings --yes")
        await assistant.refused("preview_undo", by="nobody", since="1h")
        Path("file.json").write_text(workload("Deployment", "from-file"))
        path = str(Path("file.json").resolve())
        lacks(await assistant.refused("forecast", change="apply", manifests=path), "from-file")
        has(kubectl("get configmap settings -o yaml"), "MODE: slow")


async def as_observer():
    file = issue("assistant", "-n shop")
    async with Assistant("--kubeconfig", str(file), mode="legacy") as assistant:
        for tool in ["why", "forecast"]:
            with step(f"observer: {tool} is refused in another namespace"):
                more = {"change": "delete"} if tool == "forecast" else {}
                text = await assistant.refused(tool, namespace="default", object="sa/a", **more)
                has(text, "forbidden")
        with step("observer: a Secret's existence and values cannot be guessed"):
            answers = set()
            for name, value in [("login", "second"), ("login", "wrong"), ("nogin", "second")]:
                guess = secret(name, f"{CANARY}-{value}")
                text = await assistant.ask("forecast", change="apply", manifests=guess)
                text += await assistant.refused(
                    "forecast", change="delete", object=f"secret/{name}"
                )
                text += await assistant.refused("object", object=f"secret/{name}")
                answers.add(text.replace(name, "NAME"))
            equal(len(answers), 1)
            has(answers.pop(), "the effect of secret/NAME, which you may not read")
        with step("observer: a forecast reveals neither nodes nor volumes"):
            text = await assistant.ask("forecast", change="scale", object="sts/db", replicas=3)
            large = workload("Deployment", "a", {"resources": {"requests": {"cpu": "999"}}})
            text += await assistant.ask("forecast", change="apply", manifests=large)
            text += await assistant.ask("forecast", change="delete", object="pvc/data-db-0")
            daemons = workload("DaemonSet", "agent")
            lacks(await assistant.ask("forecast", change="apply", manifests=daemons), PROBLEM)
            has(text, "whether new pods fit", "unless its volume")
            lacks(text, "n1", "Insufficient", "nodes are available", "for a day")
            await assistant.refused("forecast", change="lose", object="n1")
        # Only a caller who may read the Secret has its value hidden in the output of `web`.
        kubectl("apply -f -", stdin=secret("login", "no-port"))
        kubectl("delete pods -l app=web")
        restarts = "get pods -l app=web -o jsonpath={..restartCount}"
        eventually("web crashes", lambda: kubectl(restarts) not in ("", "0"), 120)
        await each_tool(assistant, "observer")

        with step("observer: no write, no Secret, no exec, and no commit of a repair"):
            for line in ["delete configmap settings", "get secrets", "exec db-0 -- true"]:
                has(kubectl(line, 1, user=file), "orbidden")
            has(kubectl("create token assistant", 1, user=file), "forbidden")
            has(rutter("undo configmap/settings --yes", 1, user=file), "forbidden")
            for kind in ["Transaction", "Restore"]:
                path = f"/apis/history.rutter.dev/v1/namespaces/shop/{kind.lower()}s"
                body = manifest(kind, "a", "history.rutter.dev/v1", spec={})
                for query in ["", "?dryRun=", "?dryRun=All&dryRun=None"]:
                    refusal = kubectl(f"create --raw {path}{query} -f -", 1, body, file)
                    has(refusal, f'cannot create resource "{kind.lower()}s"')
            has(kubectl("get configmap settings -o yaml"), "MODE: slow")
        with step("a revoked kubeconfig ends within a session"):
            rutter("kubeconfig --user assistant -n shop --revoke")
            has(await assistant.refused("changes"), "Unauthorized")
            lacks(kubectl("get rolebindings,serviceaccounts"), "assistant")


def kubeconfigs():
    with step("the log and an undo find the user by its name"):
        writer = issue("helper", "-n shop --role edit --for 10m")
        kubectl("create configmap mine", user=writer)
        has(rutter("log -n shop --by helper"), "configmap/mine")
        rutter("undo -n shop --by helper --since before --yes")
        kubectl("get configmap mine", 1)
    with step("the token lasts as long as was asked"):
        token = kubectl("config view --raw -o jsonpath={..token}", user=writer)
        claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        equal(claims["exp"] - claims["iat"], 600)
    with step("a new kubeconfig ends the earlier one and its role"):
        reader = issue("helper", "-n shop")
        has(kubectl("get pods", 1, user=writer), "logged in")
        has(kubectl("create configmap mine", 1, user=reader), "forbidden")
    with step("nobody gives more than they have, and a refusal changes nothing"):
        owner = issue("owner", "-n shop --role admin")
        for flags in ["-n shop --role cluster-admin", "-n default --role view", "-A --role view"]:
            lacks(rutter(f"kubeconfig --user helper {flags}", 1, user=owner), "token")
        rutter("kubeconfig --user helper --role edit", 1, user=reader)
        kubectl("get pods", user=reader)
    with step("the admin of a namespace gives the default role"):
        kubectl("get pods", user=issue("second", "", by=owner))
    with step("an unknown role and another program's account are refused"):
        has(rutter("kubeconfig --user helper -n shop --role veiw", 1), "no ClusterRole veiw")
        has(rutter("kubeconfig --user default -n shop", 1), "choose another name")
        has(rutter("kubeconfig --user nobody -n shop --revoke", 1), "no user nobody")
        kubectl("get pods", user=reader)
    with step("a Role of the namespace, and a role in the whole cluster"):
        kubectl("create role maps --verb=list --resource=configmaps")
        narrow = issue("narrow", "-n shop --role role/maps")
        kubectl("get configmaps", user=narrow)
        kubectl("get pods", 1, user=narrow)
        wide = issue("wide", "-A")
        has(rutter("forecast lose n1", 5, user=wide), "data-db-0")
        rutter("kubeconfig --user wide -A --revoke")
        kubectl("get pods", 1, user=wide)


async def on_recording():
    rutter("record --once --to recording")
    kubectl('patch configmap settings -p {"data":{"MODE":"fast"}}')
    rutter("record --once --to recording")
    kubectl('patch configmap settings -p {"data":{"MODE":"slow"}}')
    rutter("record --once --to recording")
    async with Assistant("--dir", "recording") as assistant:
        with step("recording: why, changes and an object"):
            has(await assistant.ask("why"), "deployment/web", PROBLEM)
            has(await assistant.ask("changes", object="cm/settings"), "data.MODE")
            has(await assistant.ask("object", object="cm/settings"), "MODE: slow")
        with step("recording: forecast, check and the preview of an undo"):
            text = await assistant.ask("forecast", change="delete", object="pvc/data-db-0")
            has(text, "pod/db-0 mounts", PROBLEM)
            changed = json.loads(workload("Deployment", "other"))
            changed["metadata"]["name"] = "web"
            has(await assistant.ask("check", manifests=json.dumps(changed)), "immutable")
            has(await assistant.ask("preview_undo", changes="cm/settings"), "data.MODE")
        await no_secrets(assistant, "recording")

    rutter("record --once --to partial --omit nodes")
    async with Assistant("--dir", "partial") as assistant:
        with step("recording: a tool that cannot answer says why"):
            has(await assistant.refused("forecast", change="lose", object="n1"), "needs nodes")


async def main():
    flags = ["--dir", "cluster", "--members", 1, "--api-port", free_ports(1)[0]]
    async with Assistant("--kubeconfig", "cluster/kubeconfig") as assistant:
        with step("the server starts without a cluster"):
            has(await assistant.refused("why"), "rutter up")
            has(await assistant.ask("check", manifests=secret("a", "b")), "Errors: 0")
        with clusters.start([RUTTER], "up", *flags):
            fill()
            await as_administrator(assistant)
            await on_recording()
            await as_observer()
            kubeconfigs()
        with step("the server outlasts an outage"):
            has(await assistant.refused("changes"), "rutter up")
            with clusters.start([RUTTER], "up", *flags):
                has(await assistant.ask("changes"), "configmap/settings")


with tempfile.TemporaryDirectory(prefix=".rutter-") as home:
    os.chdir(home)
    try:
        asyncio.run(main())
    finally:
        clusters.Cluster([RUTTER], "cluster").purge()
done()
