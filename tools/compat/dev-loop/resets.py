"""A seeded PostgreSQL, experiments, and the way back."""

import json

import development
from tap import equal
from terminal import duration, killed_after, refused, run, wait

DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: boats.sea.dev}
spec:
  group: sea.dev
  scope: Namespaced
  names: {kind: Boat, plural: boats}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""
BOAT = "{apiVersion: sea.dev/v1, kind: Boat, metadata: {name: b, finalizers: [sea.dev/moor]}}"
OBJECTS = "namespaces,crd,deployments,statefulsets,configmaps,services,pvc,clusterroles"


def query(sql):
    """Waits for the database, and runs a statement that may be repeated."""
    line = f'kubectl {" ".join(development.QUERY)} "{sql}"'
    return wait(sql, lambda: [run(line)])[0].strip()


def rows():
    return query("select count(*) from orders")


def state():
    names = run(f"kubectl get {OBJECTS} -A -o name | grep -v rutter-marks")
    return names, run("kubectl get configmap settings -o jsonpath={.data}"), rows()


def seed():
    run(f"rutter image load - <{development.postgres_archive()}")
    run("kubectl apply -f -", stdin=development.DATABASE)
    run("kubectl create configmap settings --from-literal=mode=seeded")
    query("create table orders as select generate_series(1, 1000) as id")
    assert "saved the files of the claim default/data-db-0" in run("rutter mark seeded")
    return state()


def experiment():
    query("delete from orders where id > 7")
    run("""
        kubectl patch configmap settings -p '{"data": {"mode": "trial"}}'
        kubectl create namespace trial
        kubectl -n trial create deployment hello --image=rutter.dev/hello
        kubectl create clusterrole trial --verb=get --resource=pods""")
    wait("the namespace", lambda: run("kubectl -n trial get configmap kube-root-ca.crt"))
    return state()


def return_and_take_back(step, seeded):
    with step("the preview names what will go, and changes nothing"):
        changed = experiment()
        shown = run("rutter reset seeded", code=1, stdin="n\n")
        for part in ("delete     namespace/trial", "trial -> seeded", "data-db-0 in default gets"):
            assert part in shown, shown
        equal(state(), changed)
    with step("a reset brings back the objects and the rows, and is in the history"):
        assert "rutter reset before-reset" in run("rutter reset seeded", stdin="y\n")
        equal(state(), seeded)
        assert "reset" in run("rutter log -A")
    with step("it can be taken back, and repeated"):
        run("rutter reset before-reset --yes")
        equal(state(), changed)
        result = json.loads(run("rutter reset seeded --yes -o json 2>/dev/null"))
        equal(result["restoredClaims"], ["default/data-db-0"])
        equal(state(), seeded)


def database(step):
    run("rutter up --name dev --detach")
    seeded = seed()
    return_and_take_back(step, seeded)
    with step("a deleted database comes back, and a newer one goes"):
        run("kubectl delete statefulset/db pvc/data-db-0 --timeout=60s")
        run("kubectl apply -f -", stdin=development.DATABASE)
        query("create table orders as select 1 as id")
        run("rutter reset seeded --yes")
        equal(state(), seeded)
        run(
            "kubectl delete statefulset/db pvc/data-db-0 --timeout=60s && rutter reset seeded --yes"
        )
        equal(state(), seeded)
    with step("the same command completes a reset that was killed, which can still be taken back"):
        experiment()
        seconds = duration("rutter reset seeded --yes")
        for fraction in (0.1, 0.3, 0.5, 0.7, 0.85):
            changed = experiment()
            if killed_after(fraction * seconds, "rutter reset seeded --yes"):
                run("rutter reset seeded --yes")
            equal(state(), seeded)
            run("rutter reset before-reset --yes")
            equal(state(), changed)
            run("rutter reset seeded --yes")
    with step("the work after an interruption keeps a mark"):
        experiment()
        killed_after(0.7 * seconds, "rutter reset seeded --yes")
        query("create table if not exists later as select 5 as id")
        output = run("kubectl create configmap later && rutter reset seeded --yes")
        run(f"rutter reset before-{'retry' if 'interrupted' in output else 'reset'} --yes")
        equal(query("select id from later"), "5")
        run("kubectl get configmap later && rutter reset seeded --yes")
    with step("the return of a claim can be taken back, and a namespace keeps its marks"):
        run("kubectl delete statefulset/db pvc/data-db-0 --timeout=60s")
        run("rutter reset seeded --yes && rutter reset before-reset --yes")
        run("""
            kubectl create namespace shop && rutter mark -n shop own && kubectl delete ns shop
            rutter reset -n shop own --yes && rutter mark -n shop | grep own
            rutter mark -n shop own --delete && rutter reset seeded --yes""")
        equal(state(), seeded)
    with step("a killed mark leaves no pod paused"):
        seconds = duration("rutter mark other")
        for fraction in (0.3, 0.5, 0.7):
            killed_after(fraction * seconds, "rutter mark other")
            equal(rows(), "1000")
    with step("--force lets go the objects of an operator that is gone"):
        run(
            "kubectl apply -f - && kubectl wait --for=condition=Established crd --all",
            0,
            DEFINITION,
        )
        run("kubectl apply -f -", stdin=BOAT)
        run("rutter reset seeded --yes --force")
        equal(state(), seeded)
    with step("a mark without files says so, and an unknown one gets one line"):
        run("rutter mark bare --no-data")
        assert "no mark has saved them" in run("rutter reset bare --yes", code=6)
        refused("rutter reset seded --yes", "the nearest mark is seeded", code=2)
    with step("the copies go with their marks"):
        run("for name in seeded other bare before-reset; do rutter mark $name --delete; done")
        run("rutter mark before-retry --delete || true")
        equal(run('find "$XDG_STATE_HOME" -path "*/.marks/*"'), "")
    run("rutter down --delete")


SCENARIOS = {"database": database}
