// A page says what it has not loaded, searched or shown, and offers nothing that is out of date.
import type { Page } from "@playwright/test";
import { button, cellsOf, expect, open, parameter, test, testInNewTab } from "./browser";
import { WIDGETS, configMap, widget } from "./manifests";
import { apply, createNamespace, kubectl, newestRevision } from "./programs";

/** Keeps the matching requests waiting, and returns the function that lets them pass. */
async function hold(page: Page, url: RegExp) {
  const { promise, resolve } = Promise.withResolvers<void>();
  await page.route(url, (route) => promise.then(() => route.continue()));
  return resolve;
}

test("the filter of Changes searches each field, and no value of a Secret", async ({ page }) => {
  createNamespace("search");
  const keys = Array.from({ length: 120 }, (_, index) => `KEY_${100 + index}`);
  const data = (value: string) => Object.fromEntries(keys.map((key) => [key, value]));
  const text = (middle: string) => `${middle[0]}${"x".repeat(6_000)} ${middle}`;
  apply("search", configMap("many", data("old")), configMap("long", { FILE: text("hay") }));
  apply("search", configMap("many", data("new")), configMap("long", { FILE: text("needle") }));
  kubectl("-n search create secret generic cred --from-literal=password=old");
  kubectl("-n search patch secret cred -p", '{"stringData": {"password": "guess"}}');

  const main = page.getByRole("main");
  for (const [filter, object] of Object.entries({
    key_105: "configmap/many",
    key_219: "configmap/many",
    needle: "configmap/long",
    password: "secret/cred",
  })) {
    await open(page, `/changes?ns=search&filter=${btoa("guess").slice(0, 6)}`);
    await expect(main).toContainText("No change matches the filter");
    await page.getByRole("searchbox").fill(filter);
    await expect(main.getByRole("link")).toHaveText([object]);
  }
});

testInNewTab("the palette waits for all kinds, and counts its results", async ({ page }) => {
  createNamespace("palette");
  apply("palette", WIDGETS);
  kubectl("wait --for=condition=Established crd/widgets.example.com");
  const many = Array.from({ length: 30 }, (_, index) => configMap(`item-${index}`));
  apply("palette", widget("sprocket", "red", 1), configMap("item"), ...many);
  kubectl("-n palette delete configmap item");
  await open(page, "/deleted?ns=palette");
  await expect(button(page, "Restore configmap/item")).toBeVisible();
  const dialog = page.getByRole("dialog");
  const search = async (text: string) => {
    await page.keyboard.press("Control+k");
    await dialog.getByRole("textbox").fill(text);
  };

  const release = await hold(page, /configmaps\?limit=500/);
  await search("nothing-has-this-name");
  await expect(dialog.getByRole("status")).toHaveText("Searching…");
  await expect(dialog).not.toContainText("Nothing matches");
  await dialog.getByRole("textbox").fill("item");
  await page.keyboard.press("Enter");
  await expect(dialog.getByRole("status")).toHaveText("Searching…");
  release();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("item-0");

  await search("item-");
  await expect(dialog.getByRole("menuitem", { name: "configmap/item-" })).toHaveCount(6);
  await dialog.getByRole("menuitem", { name: "Show more of 30 results" }).click();
  await expect(dialog.getByRole("menuitem", { name: "configmap/item-" })).toHaveCount(30);
  await dialog.getByRole("textbox").fill("nothing-has-this-name");
  await expect(dialog).toContainText("Nothing matches");
  await dialog.getByRole("textbox").fill("sprocket");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("sprocket");
  await expect(page.getByRole("region", { name: "Details" })).toContainText("red");
});

testInNewTab("Compare orders its moments, and no page offers old rows", async ({ page }) => {
  createNamespace("compare");
  apply("compare", configMap("old"));
  const early = newestRevision();
  apply("compare", configMap("new"));
  kubectl("-n compare delete configmap old");
  const late = newestRevision();
  apply("compare", configMap("newest"));
  const region = (name: string) => page.getByRole("region", { name });

  await open(page, `/compare?ns=compare&from=${late}&at=${early}`);
  await expect(region("Created")).toContainText("configmap/new");
  await expect(region("Deleted")).toContainText("configmap/old");

  let release = await hold(page, /\/differences\?/);
  await open(page, `/compare?ns=compare&from=${late}`);
  await expect(page.getByRole("status", { name: "Loading" })).toBeVisible();
  await expect(button(page, "Restore configmap/old")).toBeHidden();
  release();
  await expect(region("Created")).toContainText("configmap/newest");

  await page.keyboard.press("[");
  await expect.poll(() => parameter(page, "at")).not.toBeNull();
  expect(parameter(page, "from")).toBe(late);

  await test.step("an object of another moment is dimmed, and cannot be restored", async () => {
    await open(page, `/objects/configmap/compare/new?at=${late}`);
    await expect(button(page, "Restore configmap/new")).toBeEnabled();
    release = await hold(page, /\/asof\/.*\/configmaps/);
    await open(page, `/objects/configmap/compare/new?at=${early}`);
    await expect(page.getByRole("main")).toHaveAttribute("aria-busy", "true");
    await expect(button(page, "Restore configmap/new")).toBeDisabled();
    release();
    await expect(page.getByText("There is no configmap/new at this moment")).toBeVisible();
    await expect(page.getByRole("main")).toHaveAttribute("aria-busy", "false");
  });
});

test("a custom column Age has its own field, and that of the creation counts", async ({ page }) => {
  createNamespace("ages");
  const define = (kind: string, jsonPath: string) => {
    const plural = `${kind.toLowerCase()}s`;
    const additionalPrinterColumns = [{ name: "Age", type: "date", jsonPath }];
    const versions = [{ ...WIDGETS.spec.versions[0], additionalPrinterColumns }];
    const spec = { ...WIDGETS.spec, group: "ages.test", names: { plural, kind }, versions };
    apply("ages", { ...WIDGETS, metadata: { name: `${plural}.ages.test` }, spec });
    kubectl(`wait --for=condition=Established crd/${plural}.ages.test`);
    const bottled = "2001-01-01T00:00:00Z";
    apply("ages", { apiVersion: "ages.test/v1", kind, metadata: { name: "one" }, bottled });
  };
  define("Wine", ".bottled");
  define("Juice", ".metadata.creationTimestamp");
  const age = async () => (await cellsOf(page))[1]?.[1];

  await open(page, "/kinds/wines.ages.test?ns=ages");
  const printed = kubectl("-n ages get wines --no-headers").trim().split(/ +/)[1] ?? "";
  await expect.poll(age).toBe(printed);
  await open(page, "/objects/wine.ages.test/ages/one");
  await expect(page.getByRole("region", { name: "Details" })).toContainText(`Age${printed}`);

  await open(page, "/kinds/juices.ages.test?ns=ages");
  await expect.poll(age).toMatch(/^\d+[sm]/);
  await expect.poll(age).not.toBe(await age());
  kubectl("delete crd wines.ages.test juices.ages.test");
});

test("a node's Map has its pods, and a Summary has binary data", async ({ page }) => {
  await open(page, "/objects/node/-/n1?tab=map");
  const pod = page.getByRole("link", { name: /^Pod in \S+ / }).first();
  await pod.click();
  await expect(page.getByRole("link", { name: "Node n1" })).toBeVisible();

  createNamespace("binary");
  apply("binary", { ...configMap("logo"), binaryData: { "logo.png": btoa("12345") } });
  await open(page, "/objects/configmap/binary/logo");
  await expect(page.getByRole("region", { name: "Binary data" })).toContainText("logo.png5 bytes");
});
