// Watch and informer.
import { config, core, equal, eventually, k8s, sleep, step } from "./common.mjs";

export async function run(namespace) {
  const path = `/api/v1/namespaces/${namespace}/configmaps`;
  const make = (name) =>
    core.createNamespacedConfigMap({
      namespace,
      body: { metadata: { name, labels: { informed: "yes" } } },
    });
  await step("watch", async () => {
    const { resourceVersion } = (await core.listNamespacedConfigMap({ namespace })).metadata;
    const received = [];
    let ended = false;
    const abort = await new k8s.Watch(config).watch(
      path,
      { resourceVersion, allowWatchBookmarks: true, fieldSelector: "metadata.name=w" },
      (kind) => received.push(kind),
      () => {
        ended = true;
      },
    );
    await make("w");
    await core.deleteNamespacedConfigMap({ name: "w", namespace });
    await eventually("the events arrive", () => received.length === 2);
    equal(received, ["ADDED", "DELETED"]);
    abort.abort();
    await eventually("it ended", () => ended);
  });
  await step("watch ends at its timeout", async () => {
    let ended = false;
    await new k8s.Watch(config).watch(
      path,
      { timeoutSeconds: 1 },
      () => {},
      () => {
        ended = true;
      },
    );
    await eventually("it ended", () => ended, 5);
  });
  await step("watch from an expired or invalid version", async () => {
    const received = [];
    let problem;
    await new k8s.Watch(config).watch(
      path,
      { resourceVersion: "x", timeoutSeconds: 1 },
      (kind, one) => received.push([kind, one]),
      (why) => {
        problem = why;
      },
    );
    await eventually(
      "the watch is refused",
      () => problem ?? received.find(([kind]) => kind === "ERROR"),
      5,
    );
  });
  await step("informer, started again after it ended", async () => {
    const list = () => core.listNamespacedConfigMap({ namespace, labelSelector: "informed=yes" });
    const informer = k8s.makeInformer(config, path, list, "informed=yes");
    const received = [];
    for (const verb of ["add", "update", "delete"])
      informer.on(verb, (one) => received.push(`${verb} ${one.metadata.name}`));
    // The client reports its own stop as this error.
    informer.on("error", (problem) => {
      if (problem?.name !== "AbortError") received.push(`error ${problem}`);
    });
    await make("i1");
    await informer.start();
    await eventually("the informer has listed the object", () => received.length === 1);
    await make("i2");
    await eventually("the events arrive", () => received.length === 2);
    await informer.stop();
    await core.deleteNamespacedConfigMap({ name: "i1", namespace });
    await make("i3");
    await sleep(300);
    equal(
      received.filter((one) => one.startsWith("error")),
      [],
    );
    await informer.start();
    await eventually(
      "it knows what went and came",
      () => received.includes("delete i1") && received.includes("add i3"),
    );
    equal(
      informer
        .list(namespace)
        .map((one) => one.metadata.name)
        .sort(),
      ["i2", "i3"],
    );
    await informer.stop();
  });
}
