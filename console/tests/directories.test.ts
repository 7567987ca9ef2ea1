// `rutter console --dir`: a stopped member, a backup, a recording and a simulated run.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { button, expect, testInNewTab as test, visit } from "./browser";
import { kubectl, rutter, startCluster, startConsole, startRecorder, variable } from "./programs";

const API_PORT = "25443";

/** The expectation cannot be met, so the run ends with a violation. */
const SCENARIO = `members 3
nodes 2
for 10s
clients 1 rollouts
at 2s for 3s stop m2
at 4s for 4s reboot n1
expect at least 1000000 evictions granted
`;

/** With the bug `patch-conflict-ignored`, these clients lose an update. */
const COUNTERS = `members 1
nodes 1
for 1s
network 200us
disk 5ms
keep all
client-pause 10ms
clients 3 counters
faults none
`;

test("a stopped member and a backup are shown, with their past and without actions", async ({
  page,
}) => {
  const [dir, backup] = [join(variable("WORK"), "stopped"), join(variable("WORK"), "backup")];
  const cluster = await startCluster(dir, "--members", "1", "--nodes", "0", "--api-port", API_PORT);
  const kubeconfig = join(dir, "kubeconfig");
  try {
    kubectl("create configmap kept --from-literal=MODE=good --kubeconfig", kubeconfig);
    kubectl("patch configmap kept -p", '{"data": {"MODE": "fast"}}', "--kubeconfig", kubeconfig);
    rutter("backup", "--no-keys", "--to", backup, "--kubeconfig", kubeconfig);
  } finally {
    await cluster.stop();
  }

  for (const source of [join(dir, "members", "m1"), backup]) {
    const { url, stop } = await startConsole("--dir", source);
    await page.goto(`${url}#/objects/configmap/default/kept`);
    const data = page.getByRole("region", { name: "Data" });
    await expect(data).toContainText("fast");
    await expect(page.getByText("Read-only")).toBeVisible();
    await expect(button(page, /^(Edit|Delete)/)).toHaveCount(0);

    await page.getByRole("tab", { name: "History" }).click();
    await page.getByRole("option", { name: "created" }).click();
    await button(page, "Show this moment").click();
    await page.getByRole("tab", { name: "Summary" }).click();
    await expect(data).toContainText("good");
    await expect(button(page, /^(Undo|Restore)/)).toHaveCount(0);
    await stop();
  }
});

test("a recording names its cluster, and offers only commands that name it too", async ({
  page,
}) => {
  const work = (name: string) => join(variable("WORK"), name);
  const [dir, recording, file] = [work("source"), work("recording"), work("recording.tar.gz")];
  const cluster = await startCluster(dir, "--members", "1", "--nodes", "0", "--api-port", API_PORT);
  const kubeconfig = join(dir, "kubeconfig");
  const context = kubectl("config current-context --kubeconfig", kubeconfig).trim();
  const record = ["--to", recording, "--kubeconfig", kubeconfig];
  const check = async (source: string, state: string) => {
    const { url, stop } = await startConsole("--dir", source);
    await page.goto(url);
    await expect(page.getByRole("region", { name: "Recording" })).toContainText(state);
    await expect(page.getByText(`rutter why --dir ${source}`)).toBeVisible();
    await visit(page, "/objects/deployment/default/web");
    await expect(page.getByRole("tab", { name: "History" })).toBeVisible();
    await expect(button(page, /^(Edit|Scale|Restart|Delete)/)).toHaveCount(0);
    await expect(page.getByRole("tab", { name: /Shell|Logs/ })).toHaveCount(0);

    await page.getByRole("tab", { name: "History" }).click();
    await page.getByRole("option", { name: "replicas" }).first().click();
    await button(page, /^Undo/).click();
    const dialog = page.getByRole("dialog");
    await expect(dialog).toContainText(`kubectl --context ${context} --kubeconfig ${kubeconfig}`);
    await expect(dialog.getByRole("button", { name: "Undo" })).toHaveCount(0);
    await stop();
  };
  try {
    kubectl("create deployment web --image=web --kubeconfig", kubeconfig);
    const recorder = await startRecorder(...record);
    kubectl("scale deployment web --replicas=2 --kubeconfig", kubeconfig);
    await check(recording, `A recording of ${context}, which is still growing.`);
    await recorder.stop();
  } finally {
    await cluster.stop();
  }
  rutter("record", "export", "--dir", recording, "--to", file);
  await check(file, `A recording of ${context}.`);
});

test("a simulated run has its faults and its violation on the timeline", async ({ page }) => {
  const [dir, scenario] = [join(variable("WORK"), "run"), join(variable("WORK"), "scenario.txt")];
  writeFileSync(scenario, SCENARIO);
  const flags = ["--scenario", scenario, "--seed", "1", "--runs", "1", "--log", dir];
  expect(() => rutter("simulate", ...flags)).toThrow();

  const { url, stop } = await startConsole("--dir", dir);
  await page.goto(url);
  await expect(page.getByRole("region", { name: "Simulated run" })).toContainText(
    "evictions granted",
  );
  await visit(page, "/timeline");
  for (const name of ["Invariant expectations", "Fault stop m2", "Fault reboot n1"]) {
    await expect(page.getByRole("row", { name }).locator("[data-lane] > div")).toBeVisible();
  }
  await expect(page.getByRole("row", { name: /^Deployment / }).first()).toBeVisible();
  await stop();
});

test("a simulated run opens at the moment of its earliest violation", async ({ page }) => {
  const [dir, scenario] = [join(variable("WORK"), "lost"), join(variable("WORK"), "counters.txt")];
  writeFileSync(scenario, COUNTERS);
  const flags = ["--scenario", scenario, "--inject", "patch-conflict-ignored", "--log", dir];
  expect(() => rutter("simulate", "--threads", "1", ...flags)).toThrow();
  const marks: { revision: number }[] = JSON.parse(readFileSync(join(dir, "marks.json"), "utf8"));
  const revision = `revision ${Math.min(...marks.map((mark) => mark.revision))}`;

  const { url, stop } = await startConsole("--dir", dir);
  await page.goto(url);
  const past = page.getByRole("region", { name: "The past" });
  await expect(past.getByText(revision, { exact: true })).toBeVisible();
  await expect(page.getByRole("region", { name: "Simulated run" })).toContainText(revision);
  await past.getByRole("button", { name: "Back to the end" }).click();
  await expect(past).toHaveCount(0);
  await stop();
});
