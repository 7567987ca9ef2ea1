// The steps of the JavaScript client; see run.py.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdirSync } from "node:fs";
import { PassThrough } from "node:stream";
import { collector, config, core, done, equal, eventually, k8s, step } from "../node/common.mjs";

const payload = randomBytes(2 << 20).toString("hex");
const namespace = "default";

/** An input with the payload as one piece. It stays open, because its end closes the socket. */
function input() {
  const stream = new PassThrough();
  stream.write(payload);
  return stream;
}

for (const name of readdirSync(process.argv[2])) {
  await step(`JavaScript loads the credential of ${name}`, async () => {
    const own = new k8s.KubeConfig();
    own.loadFromFile(`${process.argv[2]}/${name}`);
    const found = await own.makeApiClient(k8s.CoreV1Api).readNamespace({ name: namespace });
    equal(found.metadata.name, namespace);
  });
}

await step("JavaScript writes and watches an object of a million bytes", async () => {
  const body = { metadata: { name: "javascript" }, data: { a: payload.slice(0, 1_000_000) } };
  await core.createNamespacedConfigMap({ namespace, body });
  const seen = await new Promise((resolve, reject) => {
    const path = `/api/v1/namespaces/${namespace}/configmaps`;
    const query = { fieldSelector: "metadata.name=javascript" };
    new k8s.Watch(config).watch(path, query, (_, object) => resolve(object), reject);
  });
  assert(seen.data.a === body.data.a);
});

await step("JavaScript reads a log of 5 MB", async () => {
  equal((await core.readNamespacedPodLog({ name: "large", namespace })).length, 5_000_000);
});

await step("JavaScript sends 4 MiB through an exec in one message", async () => {
  const output = collector();
  const target = [namespace, "large", "large", ["head", "-c", `${payload.length}`]];
  const result = await new Promise((resolve, reject) => {
    new k8s.Exec(config).exec(...target, output, null, input(), false, resolve).catch(reject);
  });
  equal(result.status, "Success");
  await eventually("the whole output", () => output.text === payload);
});

await step("JavaScript sends 4 MiB through a forwarded port", async () => {
  const output = collector();
  await new k8s.PortForward(config).portForward(namespace, "large", [7], output, null, input());
  await eventually("the whole answer", () => output.text === payload, 50);
});
done();
