// The explanation: its parts, its place, the health that follows from it, and a workload's needs.
import type { Page } from "@playwright/test";
import type { Explanation, Suspect, TakeBack } from "../src/api/why";
import { button, expect, leavePage, open, test, testInNewTab } from "./browser";
import { IMAGE, configMap, deployment } from "./manifests";
import { apply, createNamespace, kubectl } from "./programs";

/** Replaces each answer, for a verdict that takes minutes to stage. */
async function answerWith(page: Page, fields: Partial<Explanation>) {
  const lists = { findings: [], containers: [], causes: [], suspects: [], others: [] };
  const status = { headline: "It is broken.", ...lists, omissions: [], ...fields };
  await page.route(/\/explanations$/, (route) => route.fulfill({ json: { status } }));
}

function part(page: Page, name: string) {
  return page.getByRole("group", { name });
}

test("the explanation is one line outside the tab Summary", async ({ page }) => {
  await open(page, "/objects/deployment/shop/stuck?tab=events");
  const why = page.getByRole("group", { name: "Why" });
  await expect(why).toBeVisible();
  expect((await why.boundingBox())?.height).toBeLessThan(40);
  await why.getByRole("button").click();
  await expect(why).toContainText("How it came to this");
});

test("the map and the timeline show a dependency and its backend", async ({ page }) => {
  kubectl("create namespace needs");
  const settings = configMap("settings", { PORT: "8080", API: "http://api" });
  kubectl(`-n needs create deployment api --image=${IMAGE} --replicas=0`);
  kubectl("-n needs expose deployment api --port=80");
  apply("needs", settings, deployment("web"));

  await open(page, "/objects/deployment/needs/web?tab=map");
  await expect(page.getByRole("link", { name: "Service · Dependency api" })).toBeVisible();
  await expect(page.getByLabel("service/api refers to deployment/api")).toBeAttached();
  await button(page, "Show the timeline").click();
  for (const [name, text] of Object.entries({
    "Configuration configmap/settings": "created",
    "Dependency service/api": "created",
    "Backend deployment/api": "No pods",
  })) {
    await expect(page.getByRole("row", { name })).toContainText(text);
  }
});

testInNewTab(
  "the Summary has a placeholder and no green badge until the answer",
  async ({ page }) => {
    let release = () => {};
    const released = new Promise<void>((resolve) => (release = resolve));
    await page.route(/\/explanations$/, (route) => released.then(() => route.continue()));
    await open(page, "/objects/deployment/shop/web");
    await expect(part(page, "Why").getByRole("status", { name: "Loading" })).toBeVisible();
    const badge = page.getByText("1/1 ready", { exact: true });
    await expect(badge).toContainClass("text-muted");

    release();
    await expect(badge).toContainClass("text-good");
    await expect(part(page, "Not examined")).toContainText("Any output but the last lines of pod/");
  },
);

test("a ready workload that prints errors fails in each place", async ({ page }) => {
  createNamespace("errors");
  apply("errors", configMap("settings", { PORT: "8080" }), deployment("web"));
  kubectl("-n errors rollout status deployment/web --timeout=200s");
  await open(page, "/?ns=errors");
  await expect(page.getByRole("main")).toContainText("Healthy workloads1of 1");

  // Errors count only if they follow successful work and go on, so each attempt prints more.
  const print = async (line: string, seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      kubectl("-n errors exec deployment/web -- sh -c", `echo "${line}" >/proc/1/fd/1`);
      await page.waitForTimeout(1_000);
    }
  };
  await print("INFO served", 12);
  const expectSoon = expect.configure({ timeout: 10_000 });
  const region = (name: string) => page.getByRole("region", { name });
  await expect(async () => {
    await leavePage(page);
    await print("ERROR cannot read the price list", 12);
    await open(page, "/objects/deployment/errors/web");
    await expectSoon(page.getByText("1/1 ready, but failing")).toContainClass("text-bad");
    await expectSoon(part(page, "From the output")).toContainText("price list");

    await open(page, "/?ns=errors");
    await expectSoon(page.getByRole("main")).toContainText("Healthy workloads0of 1");
    await expectSoon(region("Workloads")).toContainText("but failing");
    await expectSoon(region("Needs attention")).toContainText("price list");
  }).toPass({ timeout: 150_000 });
});

test("workloads with one cause are one problem, and each counts as unhealthy", async ({ page }) => {
  createNamespace("group");
  const names = ["first", "second", "third"];
  const stuck = names.map((name) => deployment(name, { nodeSelector: { disk: "none" } }));
  apply("group", configMap("settings"), ...stuck);

  await open(page, "/?ns=group");
  const attention = page.getByRole("region", { name: "Needs attention" });
  await expect(attention.getByText("3 objects", { exact: true })).toBeVisible();
  await expect(attention).toContainText("also affect:deployment/seconddeployment/third");
  await expect(page.getByRole("main")).toContainText("Healthy workloads0of 3");
});

testInNewTab("a start that is under way raises no alarm", async ({ page }) => {
  const headline = "deployment/stuck is changing, and nothing has failed so far.";
  await answerWith(page, { healthy: true, verdict: "Progressing", headline });
  await open(page, "/?ns=shop");
  await expect(page.getByRole("region", { name: "Needs attention" })).toContainText(headline);
  await expect(page.getByRole("main")).toContainText("Healthy workloads2of 2");
  await page.getByRole("link", { name: "stuck", exact: true }).click();
  await expect(part(page, "Why")).toContainText("Progressing");
  await expect(page.getByText("0/1 ready", { exact: true })).toContainClass("text-muted");
});

testInNewTab(
  "a likely cause has its evidence and a plain button for its request",
  async ({ page }) => {
    const undo: TakeBack = {
      command: "rutter undo -n shop 9 --operation --force",
      kind: "Transaction",
      namespace: "shop",
      spec: { undo: { revision: 9, operation: true }, force: true },
    };
    const likely: Suspect = {
      revision: 7,
      time: Date.now(),
      object: "configmap/settings",
      namespace: "shop",
      text: "bob changed configmap/settings",
      fields: [],
      confirmed: false,
      command: undo.command,
      request: undo,
      release: { namespace: "shop", name: "store", from: 3, to: 4 },
      evidence: [{ name: "first", weight: "For", text: "It came first." }],
    };
    const restore: TakeBack = {
      command: "rutter restore -n shop configmap/settings --at 5",
      kind: "Restore",
      namespace: "shop",
      spec: { object: "configmap/settings", at: "5" },
    };
    await answerWith(page, {
      healthy: false,
      verdict: "Likely",
      suspects: [likely, { ...likely, revision: 6, release: null, request: restore }],
      repair: { text: "To try the repair", commands: [undo.command], requests: [undo] },
      omissions: ["The list leaves out 1 further change; `rutter log` has all."],
      outside: [{ name: "sibling", weight: "Against", text: "An old pod works." }],
      alternatives: [{ text: "To see whether a server is down", commands: ["kubectl logs web"] }],
    });

    await open(page, "/objects/deployment/shop/web");
    const cause = part(page, "The likely cause");
    await expect(cause).toContainText("Helm release store, version 3 → 4");
    await expect(cause.getByRole("listitem")).toHaveText("ForIt came first.");
    await expect(part(page, "A cause outside the log")).toContainText("AgainstAn old pod works.");
    await expect(part(page, "What else it may be")).toContainText("kubectl logs web");
    await expect(page.getByRole("note").locator("code")).toHaveText("rutter log");

    const dialog = page.getByRole("dialog");
    await expect(button(cause, /^Undo/)).not.toContainClass("bg-solid");
    await button(cause, /^Undo/).click();
    await expect(dialog).toContainText("rutter undo -n shop 9 --operation --force");
    await button(dialog, "Cancel").click();
    await button(page, "Also examined: 1 change").click();
    await button(page, "Restore configmap/settings").click();
    await expect(dialog).toContainText("rutter restore -n shop configmap/settings --at 5");
  },
);

test("a person's release is a recent change, and History opens on it", async ({ page }) => {
  createNamespace("recent");
  apply("recent", configMap("settings", { PORT: "8080" }), deployment("web"));
  kubectl("-n recent rollout status deployment/web --timeout=200s");
  kubectl("-n recent --as bob set env deployment/web MODE=fast");
  kubectl("-n recent rollout status deployment/web --timeout=200s");

  await open(page, "/objects/deployment/recent/web");
  const undo = button(part(page, "Recent changes that have reached it"), /^Undo.*bob/);
  await expect(undo).not.toContainClass("bg-solid");
  await page.getByRole("tab", { name: "History" }).click();
  await expect(page.getByRole("option").first()).toContainText("controller");
  await expect(page.getByRole("option", { selected: true })).toContainText("bob");
});

testInNewTab("the timeline opens on the failure, and no mark covers another", async ({ page }) => {
  const created = kubectl("get namespace shop -o jsonpath={.metadata.creationTimestamp}");
  const time = Date.parse(created) + 1_000;
  const since = { revision: 1, time };
  const until = { revision: 2, time: time + 5_000 };
  await answerWith(page, {
    healthy: true,
    episode: { since, until, endedBy: null, text: "It failed" },
  });
  await open(page, "/timeline?ns=shop&workload=shop/deployment/web");
  const width = async () => (await page.getByTitle(/^It failed/).boundingBox())?.width ?? 0;
  await expect.poll(width).toBeGreaterThan(70);
  await button(page, "Show the whole period").click();
  await expect.poll(width).toBeLessThan(60);

  await expect(page.getByTitle(/bob changed configmap/).first()).toBeAttached();
  const edges = await page
    .locator("[data-mark]")
    .evaluateAll((marks) =>
      marks.map((mark) => mark.getBoundingClientRect()).flatMap(({ left, right }) => [left, right]),
    );
  expect(edges).toEqual(edges.toSorted((first, second) => first - second));
  await button(page, "Zoom to the failure").click();
  await expect.poll(width).toBeGreaterThan(70);
});
