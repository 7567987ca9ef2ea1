// The page of an object: its tabs and its actions.
import type { Page } from "@playwright/test";
import { button, cellsOf, expect, open, test } from "./browser";
import { IMAGE, configMap, deployment } from "./manifests";
import { apply, createNamespace, kubectl } from "./programs";

async function confirm(page: Page, verb: string, command: string) {
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByText(command, { exact: true })).toBeVisible();
  await button(dialog, verb).click();
  await expect(dialog).toBeHidden();
}

test("edit, scale, restart and delete show their command lines and write", async ({ page }) => {
  createNamespace("actions");
  apply(
    "actions",
    configMap("settings", { MODE: "good" }),
    deployment("web", { schedulerName: "none" }),
  );
  const read = (object: string, path: string) =>
    kubectl(`-n actions get ${object} --ignore-not-found -o jsonpath={${path}}`);

  await open(page, "/objects/configmap/actions/settings");
  await button(page, "Edit").click();
  await page.locator(".cm-line", { hasText: "MODE: good" }).click();
  await page.keyboard.press("End");
  await page.keyboard.type("ness");
  await page.keyboard.type(": x");
  await button(page, "Save").click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("Line 3: ");
  await page.locator(".cm-line", { hasText: "MODE: goodness" }).last().click();
  for (const key of ["End", "Backspace", "Backspace", "Backspace"]) await page.keyboard.press(key);
  await confirm(page, "Save", "kubectl edit -n actions configmap/settings");
  expect(read("configmap/settings", ".data.MODE")).toBe("goodness");

  await open(page, "/objects/deployment/actions/web");
  await button(page, "Scale").click();
  await page.getByRole("textbox", { name: "Replicas" }).fill("3");
  await expect(page.getByRole("dialog")).toContainText("deployment/web: 2 pods would");
  await confirm(page, "Scale", "kubectl scale -n actions deployment/web --replicas=3");
  expect(read("deployment/web", ".spec.replicas")).toBe("3");

  await button(page, "Restart").click();
  await confirm(page, "Restart", "kubectl rollout restart -n actions deployment/web");
  expect(read("deployment/web", ".spec.template.metadata.annotations")).toContain("restartedAt");

  await button(page, "Delete").click();
  await confirm(page, "Delete", "kubectl delete -n actions deployment/web");
  expect(read("deployment/web", ".metadata.name")).toBe("");
  await expect(button(page, "Restore deployment/web")).toBeVisible();
  await expect(button(page, "Edit")).toBeHidden();
});

test("a node is created from YAML, and cordoned", async ({ page }) => {
  await open(page, "/kinds/nodes");
  await button(page, "Create").click();
  await page.locator(".cm-line", { hasText: "name: example" }).click();
  await page.keyboard.type("s");
  try {
    await confirm(page, "Create", "kubectl create -n default -f -");
    await open(page, "/objects/node/-/examples");
    await button(page, "Cordon").click();
    await confirm(page, "Cordon", "kubectl cordon examples");
    await expect(button(page, "Uncordon")).toBeVisible();
  } finally {
    kubectl("delete node examples --ignore-not-found");
  }
});

test("pods and nodes show their use of CPU and memory", async ({ page }) => {
  const memory = page.getByRole("group", { name: "Memory" });
  await open(page, "/kinds/pods?ns=shop");
  await expect(page.getByRole("row", { name: /^web-/ })).toContainText(/\dm[\d.]+Mi/);
  await open(page, "/objects/node/-/n1");
  await expect(memory).toContainText(/Used\d.*Allocatable\d.*Capacity\d/);
});

test("an unready pod is amber and opens first in Logs, which merges and searches", async ({
  page,
}) => {
  kubectl("create namespace merged");
  const gated = deployment("web", { readinessGates: [{ conditionType: "example.com/open" }] });
  apply("merged", configMap("settings", { PORT: "8080" }), {
    ...gated,
    spec: { ...gated.spec, replicas: 2 },
  });
  await open(page, "/kinds/pods?ns=merged");
  const running = page.getByRole("gridcell", { name: "Running" });
  await expect(running.locator("svg.text-warn")).toHaveCount(2);
  const [ready = "", unready = ""] = (await cellsOf(page)).slice(1).map(([name]) => name);
  const status = { conditions: [{ type: "example.com/open", status: "True" }] };
  kubectl(`-n merged patch pod ${ready} --subresource=status -p`, JSON.stringify({ status }));
  await expect(running.locator("svg.text-good")).toHaveCount(1);

  await open(page, "/objects/deployment/merged/web?tab=logs");
  const lines = page.getByRole("log", { name: "Output" }).locator("pre", { hasText: "hello" });
  await expect(lines).toHaveText([new RegExp(`^[\\d:]{8} hello from pod ${unready}`)]);
  await button(page, /\(Not ready\)/).press("Enter");
  await page.getByRole("option", { name: "All", exact: true }).click();
  await expect(lines).toHaveCount(2);
  await page.getByRole("searchbox").fill(ready.toUpperCase());
  await expect(lines).toHaveText([new RegExp(`${ready} hello from pod ${ready}`)]);
});

test("the forecast of a drain names the pods that would wait, and writes nothing", async ({
  page,
}) => {
  await open(page, "/objects/node/-/n1");
  await button(page, "Forecast a drain").click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText(/deployment\/web.*would stay pending/);
  await expect(dialog).toContainText("rutter forecast drain n1");
  expect(kubectl("get node n1 -o jsonpath={.spec.unschedulable}")).toBe("");
});

test("an undo on the page Changes stops at a conflict until it is overwritten", async ({
  page,
}) => {
  createNamespace("conflict");
  apply("conflict", configMap("settings", { MODE: "good" }));
  kubectl("-n conflict --as bob patch configmap settings -p", '{"data": {"MODE": "fast"}}');

  await open(page, "/changes?ns=conflict");
  await button(page, /^Undo: .*bob changed configmap/).click();
  const dialog = page.getByRole("dialog");
  await expect(button(dialog, "Undo")).toBeEnabled();
  kubectl("-n conflict patch configmap settings -p", '{"data": {"MODE": "slow"}}');
  await button(dialog, "Undo").click();
  await expect(dialog.getByRole("alert")).toContainText(["fast -> slow", "Nothing was written"]);
  await expect(dialog).not.toContainText("spec.force");
  await expect(button(dialog, "Undo")).toBeDisabled();
  await dialog.getByText("Overwrite later changes", { exact: true }).click();
  await expect(dialog).toContainText("--force");
  await button(dialog, "Undo").click();
  await expect(dialog).toBeHidden();
  expect(kubectl("-n conflict get configmap settings -o jsonpath={.data.MODE}")).toBe("good");
});

test("what followed an operation ends at the shown moment", async ({ page }) => {
  createNamespace("followed");
  const created = kubectl(
    `-n followed --as bob create deployment web --image=${IMAGE} --replicas=0`,
    "--output=jsonpath={.metadata.resourceVersion}",
  );
  const operation = page.getByRole("listitem").filter({ hasText: "bob created deployment/web" });
  await open(page, "/changes?ns=followed");
  await button(operation, "What followed").click();
  await expect(operation).toContainText(/replicaset\/web-.*controller: created/);

  // Another page comes between, so that the fold is certainly closed.
  await open(page, "/deleted?ns=followed");
  await expect(operation).toBeHidden();
  await open(page, `/changes?ns=followed&at=${created}`);
  await button(operation, "What followed").click();
  await expect(operation).toContainText("No controller wrote anything up to this moment");
});

test("blame, history, map, Events and timeline lead to each other", async ({ page }) => {
  await open(page, "/objects/configmap/shop/settings?tab=yaml");
  const author = page.getByRole("tabpanel").getByRole("link", { name: "bob" });
  await expect(author.locator("xpath=../following-sibling::pre")).toHaveText("data:  MODE: fast");
  await author.click();
  await expect(page.getByRole("option", { selected: true })).toContainText("data.MODE: added fast");
  await expect(page.locator(".cm-changedLine")).toHaveText(["  MODE: fast"]);

  await page.getByRole("tab", { name: "Map" }).click();
  await page.getByRole("link", { name: "Deployment web" }).click();
  await expect(page.getByRole("link", { name: /^Pod web-/ })).toBeVisible();
  await page.getByRole("tab", { name: "Events" }).click();
  await expect(page.getByRole("tabpanel")).toContainText("ScalingReplicaSet");
  await expect(page.getByRole("link", { name: /^pod\/ ?web-/ }).first()).toBeVisible();
  await expect(page.getByRole("tabpanel")).not.toContainText("stuck");

  await button(page, "Show the timeline").click();
  const pod = page.getByRole("treegrid").getByRole("row", { name: /^Pod web-/ });
  await expect(pod).toContainText("Running");
  await pod.getByRole("button").click();
  await expect(page.getByRole("row", { name: "Container hello" })).toContainText("Running");

  const bar = pod.getByTitle(/^Running/).last();
  await bar.click();
  await expect(page.getByRole("region", { name: "The past" })).toBeVisible();
  // The node became ready before the pod, so a zoom at the pod moves that time out of view.
  const lane = page.getByRole("row", { name: "Node n1" }).locator("[data-lane]");
  const start = async () =>
    (
      await lane
        .getByTitle(/^Ready/)
        .last()
        .boundingBox()
    )?.x ?? 0;
  await page.keyboard.down("Control");
  for (let turns = 0; turns < 8; turns++) await page.mouse.wheel(0, -100);
  await page.keyboard.up("Control");
  await expect.poll(start).toBeLessThan((await lane.boundingBox())?.x ?? 0);
});

test("logs show a container's output, and the shell runs a command in it", async ({ page }) => {
  await open(page, "/objects/deployment/shop/web?tab=logs");
  await expect(page.getByRole("log", { name: "Output" })).toContainText("hello from pod web-");

  await page.getByRole("tab", { name: "Shell" }).click();
  await expect(page.getByText(/kubectl exec -n shop -it web-\S+ -c hello -- sh/)).toBeVisible();
  await button(page, "Connect").click();
  const screen = page.locator(".xterm-rows");
  await expect(screen).toContainText(/[#$]/);
  await page.keyboard.type("echo $((PORT + 1))\n");
  await expect(screen).toContainText("8081");
  await page.keyboard.type("exit 3\n");
  await expect(screen).toContainText("exit status 3");
  await page.keyboard.press("Shift+Tab");
  await expect(button(page, "Connect")).toBeFocused();
});
