// The size of the first page, and the accessibility of all pages.
import type { Page } from "@playwright/test";
import axe from "axe-core";
import { button, expect, open, test, testInNewTab } from "./browser";
import { members, variable } from "./programs";

const FIRST_PAGE_BYTES_MAX = 300_000;

/** Each address with a text that shows that its page is complete. */
const pages = (revision: string) => ({
  "/?ns=shop": "rutter why",
  "/timeline?ns=shop&workload=shop/deployment/web": "ReplicaSet",
  "/changes?ns=shop": "What followed",
  "/deleted?ns=shop": "Restore",
  [`/compare?ns=shop&from=${revision}`]: "data.MODE",
  [`/kinds/pods?ns=shop&at=${revision}`]: "Running",
  "/kinds/deployments.apps?ns=shop&open=shop/stuck": "How it came to this",
  "/objects/deployment/shop/web?tab=yaml": "apiVersion",
  "/objects/configmap/shop/settings?tab=history": "MODE: fast",
  "/objects/deployment/shop/web?tab=events": "ScalingReplicaSet",
  "/objects/deployment/shop/web?tab=logs": "hello from pod",
  "/objects/deployment/shop/web?tab=map": "A solid line",
  "/objects/deployment/shop/web?tab=shell": "kubectl exec",
});

/** The themes differ only in colours, so the dark one needs only the rules about those. */
async function expectAccessible(page: Page, name: string, within = "html") {
  if (await page.evaluate(() => !("axe" in window))) await page.evaluate(axe.source);
  const analyze = async (colorScheme: "light" | "dark", runOnly?: string[]) => {
    await page.emulateMedia({ colorScheme });
    const options: axe.RunOptions = { runOnly, resultTypes: ["violations"], preload: false };
    return page.evaluate(
      async ({ within, options }) => {
        const injected = (window as unknown as { axe: typeof axe }).axe;
        return (await injected.run(within, options)).violations;
      },
      { within, options },
    );
  };
  const dark = await analyze("dark", ["color-contrast", "link-in-text-block"]);
  const light = await analyze("light");

  const found = [...light, ...dark].flatMap(({ id, nodes }) =>
    nodes.map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary}`),
  );
  expect.soft(found, name).toEqual([]);
}

testInNewTab("the first page loads less than 300 KB, with its fonts", async ({ page }) => {
  await open(page, "/");
  await expect(page.getByRole("region", { name: "Recent changes" })).toContainText("Undo");
  const files = await page.evaluate(async () => {
    await document.fonts.ready;
    const entries = performance.getEntries() as PerformanceResourceTiming[];
    return entries
      .filter(({ name }) => name.includes("/console/"))
      .map(({ name, encodedBodySize }) => ({ name, bytes: encodedBodySize }));
  });
  const total = files.reduce((sum, { bytes }) => sum + bytes, 0);
  console.log(`#   the first page has ${total} bytes`);
  expect(
    files.filter(({ name, bytes }) => /\.(woff2|js)$/.test(name) && bytes > 0).length,
  ).toBeGreaterThan(2);
  expect(total).toBeLessThan(FIRST_PAGE_BYTES_MAX);
});

test("axe finds no violation on any page or dialog, in either theme", async ({ page }) => {
  for (const [address, text] of Object.entries(pages(variable("SHOP_REVISION")))) {
    await open(page, address);
    await expect(page.getByRole("main")).toContainText(text);
    await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
    await expect(page.getByRole("slider", { name: "Moment" })).toBeVisible();
    // The frame is the same on all pages, apart from the band of the past.
    await expectAccessible(page, address, /^\/(\?|kinds\/pods)/.test(address) ? "html" : "main");
  }

  await button(page, "Connect").click();
  await expect(page.locator(".xterm-rows")).toContainText(/[#$]/);
  await expectAccessible(page, "the terminal", "main");
  for (const [name, text] of Object.entries({
    Edit: "apiVersion",
    Scale: "forecast",
    "Search or jump to Ctrl K": "Undo my last operation",
    "Keyboard shortcuts": "Licences",
  })) {
    await button(page, name).click();
    await expect(page.getByRole("dialog")).toContainText(text);
    await expectAccessible(page, name, "[role=dialog]");
    await page.keyboard.press("Escape");
  }
});

testInNewTab("axe finds no violation on the sign-in", async ({ page }) => {
  await page.goto(`https://${members()[0]?.api.replace("https://", "")}/console/`);
  await expect(page.getByLabel("Bearer token")).toBeVisible();
  await expectAccessible(page, "the sign-in");
});
