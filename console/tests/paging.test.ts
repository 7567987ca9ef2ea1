// Each page on a history that has more than one page of changes, deletions, versions and Events.
import { button, expect, open, test, testInNewTab } from "./browser";
import { configMap } from "./manifests";
import { createNamespace, kubectl, newestRevision, variable } from "./programs";

/** A page has 500 changes or Events, 200 differences, 64 deletions, or 50 versions. */
const OBJECTS = 510;
const VERSIONS = 60;
const DELETIONS = 270;
const NAMESPACES = 10;
const PARALLEL_WRITES = 10;
const CONFIG_MAPS = "namespaces/long/configmaps";

let firstRevision: string;

async function write(method: string, path: string, body: object = {}) {
  const url = new URL(`../api/v1/${path}`, variable("CONSOLE_URL"));
  const headers = { "Content-Type": "application/json" };
  const response = await fetch(url, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${path} has failed: ${text}`);
}

async function repeat(times: number, action: (index: number) => Promise<void>) {
  let next = 0;
  const work = async () => {
    while (next < times) await action(next++);
  };
  await Promise.all(Array.from({ length: PARALLEL_WRITES }, work));
}

async function writeHistory() {
  createNamespace("long");
  kubectl("-n long --as bob create configmap oldest");
  for (const verb of ["create", "delete", "create"]) kubectl(`-n long ${verb} configmap back`);
  await repeat(OBJECTS, (index) => write("POST", CONFIG_MAPS, configMap(`filler-${index}`)));
  for (let step = 0; step < VERSIONS; step++) {
    await write("PUT", `${CONFIG_MAPS}/oldest`, configMap("oldest", { STEP: String(step) }));
  }
  const involvedObject = { kind: "ConfigMap", namespace: "long", name: "oldest" };
  await repeat(OBJECTS, (index) =>
    write("POST", "namespaces/long/events", {
      metadata: { name: `note-${index}` },
      involvedObject,
    }),
  );
  await repeat(DELETIONS, (index) => write("DELETE", `${CONFIG_MAPS}/filler-${index}`));
}

test.beforeAll(async () => {
  const read = () =>
    kubectl("get namespace long --ignore-not-found -o jsonpath={.metadata.resourceVersion}");
  // Playwright runs this again after a test has failed.
  if (!read()) await writeHistory();
  firstRevision = read();
});

test("the timeline has a change that is older than the first page", async ({ page }) => {
  await open(page, "/timeline?ns=long");
  await expect(page.getByTitle(/bob created configmap\/oldest/)).toBeAttached();
  await expect(page.getByText("are not all shown")).toBeHidden();
});

testInNewTab("the time bar and the timeline say where they stop reading", async ({ page }) => {
  // With such short pages, this history has more of them than the console reads.
  await page.route(/\/changes\?/, (route) =>
    route.continue({ url: route.request().url().replace("limit=500", "limit=5") }),
  );
  await open(page, "/timeline?ns=long");
  await expect(page.getByRole("slider")).toContainText(/Changes before \S+ are not all shown/);
  await expect(page.getByRole("main")).toContainText("Only the newest changes are shown");
});

test("the overview and the page Changes say that there are older changes", async ({ page }) => {
  await open(page, "/?ns=long");
  await expect(page.getByRole("region", { name: "Recent changes" })).toContainText(
    "only the newest",
  );

  await open(page, "/changes?ns=long");
  await expect(page.getByRole("note").last()).toHaveText("Only the newest 200 changes were read.");
  await page.getByRole("searchbox").fill("bob configmap");
  await expect(page.getByRole("main")).toContainText("bob created configmap/oldest");
  await expect(page.getByRole("note")).toBeHidden();
});

test("an old deletion is found, and is known to be created again", async ({ page }) => {
  await open(page, "/deleted?ns=long");
  await expect(page.getByRole("note")).toHaveText("Only the newest deletions were read.");
  await page.keyboard.press("Control+k");
  await page.getByRole("menuitem", { name: "Older deletions" }).click();

  await button(page, "Show more").click();
  const items = page.getByRole("main").getByRole("listitem");
  await expect(items).toHaveCount(DELETIONS + 1);
  await expect(items.last()).toContainText(/configmap\/back.*Created again/);
  await expect(page.getByRole("note")).toBeHidden();
});

test("Compare, History and Events say that they have more", async ({ page }) => {
  await open(page, `/compare?ns=long&from=${firstRevision}&at=${newestRevision()}`);
  const created = page.getByRole("region", { name: "Created" });
  await expect(created).toContainText("at least");
  await button(page, "Show more").click();
  await expect(created).toContainText("configmap/oldest");
  await expect(created).not.toContainText("at least");

  await open(page, "/objects/configmap/long/oldest?tab=history");
  await expect(page.getByRole("option")).toHaveCount(50);
  await button(page, "Show more").click();
  await expect(page.getByRole("option")).toHaveCount(VERSIONS + 1);

  await page.getByRole("tab", { name: "Events" }).click();
  await expect(page.getByRole("note")).toContainText(`the newest 500 of ${OBJECTS} Events`);
});

test("each deleted namespace has its requester and its objects", async ({ page }) => {
  const names = Array.from({ length: NAMESPACES }, (_, index) => `brief-${index}`);
  for (const name of names) {
    await write("POST", "namespaces", { metadata: { name } });
    const path = `namespaces/${name}/configmaps`;
    await repeat(8, (index) => write("POST", path, configMap(`content-${index}`)));
  }
  kubectl("--as carol --as-group system:masters delete namespace --timeout=200s", ...names);

  await open(page, "/deleted?ns=*");
  await expect(page.getByRole("listitem").filter({ hasText: "brief-" })).toHaveText(
    names.map(() => /^namespace\/brief-\d was deleted by .*carol.*With \d+ objects/),
  );
});
