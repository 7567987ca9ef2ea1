// The explanation: its place, and the needs of a workload.
import { button, expect, open, test } from "./browser";
import { IMAGE, configMap, deployment } from "./manifests";
import { apply, kubectl } from "./programs";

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
