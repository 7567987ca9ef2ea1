// Lists, and the time bar.
import type { Page } from "@playwright/test";
import { button, cellsOf, expect, open, parameter, test, testInNewTab } from "./browser";
import { WIDGETS, configMap, waitingPod, widget } from "./manifests";
import { apply, createNamespace, kubectl, newestRevision, rutter, variable } from "./programs";

async function expectRowsOfKubectl(page: Page, revision: string, ...words: string[]) {
  const printed = rutter("asof", revision, "--", variable("KUBECTL"), "get", ...words);
  const rows = printed
    .trim()
    .split("\n")
    .map((line) => line.trim().split(/ {3,}/));
  expect(rows.length).toBeGreaterThan(1);
  const upperHeader = ([header = [], ...rest]: string[][]) => [
    header.map((name) => name.toUpperCase()),
    ...rest,
  ];
  await expect.poll(async () => upperHeader(await cellsOf(page))).toEqual(rows);
}

test("rows equal kubectl's at the same revision, also of a custom kind", async ({ page }) => {
  createNamespace("rows");
  apply("rows", WIDGETS, waitingPod("first"));
  kubectl("wait --for=condition=established crd/widgets.example.com");
  apply("rows", widget("a", "red", 1), widget("b", "green", 2));
  const earlier = newestRevision();
  apply("rows", widget("a", "blue", 3), widget("c", "grey", 4), waitingPod("second"));
  kubectl("-n rows delete widget b");
  const later = newestRevision();

  for (const revision of [earlier, later]) {
    await open(page, `/kinds/widgets.example.com?ns=rows&at=${revision}`);
    await expectRowsOfKubectl(page, revision, "widgets", "-n", "rows");
    await open(page, `/kinds/pods?ns=*&at=${revision}`);
    await expectRowsOfKubectl(page, revision, "pods", "-A");
  }
  await page.getByText("Wide").click();
  await expectRowsOfKubectl(page, later, "pods", "-A", "-o", "wide");

  await open(page, "/kinds/widgets.example.com?ns=rows");
  await expect(page.getByRole("row", { name: "a blue 3" })).toBeVisible();
  apply("rows", widget("b", "white", 5), widget("c", "black", 6));
  kubectl("-n rows delete widget a");
  await expect
    .poll(() => cellsOf(page))
    .toEqual([
      ["Name", "Colour", "Size"],
      ["b", "white", "5"],
      ["c", "black", "6"],
    ]);
});

test("a list of several pages is filtered and opened by keyboard", async ({ page }) => {
  createNamespace("many");
  const names = Array.from({ length: 130 }, (_, index) => `item-${1000 + index}`);
  const spec = { apply: names.map((name) => configMap(name)) };
  const path = "../apis/history.rutter.dev/v1/namespaces/many/transactions";
  const data = { apiVersion: "history.rutter.dev/v1", kind: "Transaction", spec };
  await expect(
    await page.request.post(new URL(path, variable("CONSOLE_URL")).href, { data }),
  ).toBeOK();

  await open(page, "/kinds/configmaps?ns=many");
  await expect(page.getByText("131 objects")).toBeVisible();
  await page.keyboard.press("/");
  await page.keyboard.type("item-112");
  await expect(page.getByText("10 of 131 objects")).toBeVisible();
  for (const key of ["Enter", "j", "j", "k", "Enter"]) await page.keyboard.press(key);
  const panel = page.getByRole("region", { name: "Side panel" });
  await expect(panel.getByRole("heading", { name: "item-1121" })).toBeVisible();

  await page.reload();
  await expect(panel.getByRole("heading", { name: "item-1121" })).toBeVisible();
  await expect(page.getByText("10 of 131 objects")).toBeVisible();
  await page.keyboard.press("Escape");
  await expect(panel).toBeHidden();
});

test("the switch Deleted lists the deleted objects of the kind", async ({ page }) => {
  await open(page, "/kinds/configmaps?ns=shop");
  await page.getByRole("main").getByText("Deleted", { exact: true }).click();
  await expect(button(page, "Restore configmap/old")).toBeVisible();
  await expect(button(page, "Copy: rutter log -n shop configmaps --deleted")).toBeVisible();
  await page.getByRole("searchbox").fill("other");
  await expect(page.getByText("No deleted object matches the filter")).toBeVisible();
});

test("an address with an expired or future moment, or a wrong namespace, says so", async ({
  page,
}) => {
  for (const [at, title] of [
    ["0", "This moment is no longer kept"],
    ["999999999", "There is no such moment"],
  ] as const) {
    await open(page, `/?ns=shop&at=${at}`);
    await expect(page.getByRole("region", { name: "Recent changes" })).toBeHidden();
    await expect(page.getByText(title)).toBeVisible();
    await expect(page.getByRole("region", { name: "The past" })).toBeHidden();
    await page.getByRole("link", { name: "Back to now" }).click();
    await expect(page.getByRole("region", { name: "Workloads" })).toContainText("web");
  }

  await open(page, "/objects/deployment/-/web?ns=..");
  await expect(page.getByText("There is no deployment/web")).toBeVisible();
  await expect(button(page, "Namespace: All namespaces")).toBeVisible();
});

testInNewTab(
  "a click on the time bar shows a moment, a drag compares two, and the URL holds both",
  async ({ page }) => {
    // The bar is as long as the cluster is old, and each version needs pixels of its own on it.
    const born = kubectl("get namespace default -o jsonpath={.metadata.creationTimestamp}");
    const lifetime = 4_000 + (Date.now() - Date.parse(born)) / 100;
    const write = async (step: string) => {
      apply("travel", configMap("steps", { STEP: step }), configMap(step));
      const start = Date.now();
      await page.waitForTimeout(lifetime);
      return start + lifetime / 2;
    };
    createNamespace("travel");
    const [first, second] = [await write("one"), await write("two")];
    apply("travel", configMap("three"));
    // The bar stands still while the test aims at it.
    await page.clock.setFixedTime(Date.now());
    await open(page, "/kinds/configmaps?ns=travel");
    const names = async () => (await cellsOf(page)).slice(1).map(([name]) => name);
    await expect.poll(names).toEqual(["kube-root-ca.crt", "one", "steps", "three", "two"]);

    const bar = page.getByRole("slider", { name: "Moment" });
    const moveTo = async (time: number) => {
      const start = Number(await bar.getAttribute("aria-valuemin"));
      const end = Number(await bar.getAttribute("aria-valuemax"));
      const { x = 0, y = 0, width = 0 } = (await bar.boundingBox()) ?? {};
      await page.mouse.move(x + (width * (time / 1_000 - start)) / (end - start), y + 20);
    };
    await moveTo(first);
    await page.mouse.down();
    await page.mouse.up();
    await expect.poll(names).toEqual(["kube-root-ca.crt", "one", "steps"]);
    await expect(page.getByRole("region", { name: "The past" })).toContainText(
      `revision ${parameter(page, "at")}`,
    );
    await page.keyboard.press("]");
    await expect.poll(() => kubectlValueAt(parameter(page, "at"))).toBe("two");
    await page.keyboard.press("n");
    await expect.poll(names).toContain("three");
    expect(parameter(page, "at")).toBeNull();
    await bar.press("Home");
    await expect(page.getByText("There are no ConfigMaps here")).toBeVisible();
    await bar.press("End");
    await expect.poll(names).toContain("three");

    await moveTo(first);
    await page.mouse.down();
    await moveTo(second);
    await page.mouse.up();
    await expect(page.getByRole("heading", { name: "Compare" })).toBeVisible();
    expect(["from", "at"].map((name) => kubectlValueAt(parameter(page, name)))).toEqual([
      "one",
      "two",
    ]);
    await page.reload();
    await expect(page.getByRole("region", { name: "Changed" })).toContainText("data.STEPonetwo");
    await expect(page.getByRole("region", { name: "Created" }).getByRole("link")).toHaveText([
      "configmap/two",
    ]);

    await button(page, "Restore configmap/steps").click();
    await button(page.getByRole("dialog"), "Restore").click();
    await expect.poll(() => kubectlValueAt(newestRevision())).toBe("one");
  },
);

function kubectlValueAt(revision: string | null): string {
  const path = `/asof/${revision}/api/v1/namespaces/travel/configmaps/steps`;
  return JSON.parse(kubectl(`get --raw ${path}`)).data.STEP;
}
