// Hostile content, other sites, and users with few rights.
import { test as unguarded } from "@playwright/test";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { button, expect, leavePage, open, signIn, test, testInNewTab, visit } from "./browser";
import { IMAGE, configMap } from "./manifests";
import { apply, createNamespace, kubectl, newestRevision, variable } from "./programs";

/** A valid name of a Role. */
const HOSTILE = "<img src=x onerror=alert(1)><b>'$(id)?#";

function createHostileObjects() {
  const metadata = { name: "pod", annotations: { note: HOSTILE } };
  const container = { name: "hello", image: IMAGE, env: [{ name: "POD_NAME", value: HOSTILE }] };
  const involvedObject = { kind: "Pod", namespace: "hostile", name: "pod" };
  kubectl("-n hostile --as bob create role --verb=get --resource=pods", HOSTILE);
  apply(
    "hostile",
    { apiVersion: "v1", kind: "Pod", metadata, spec: { containers: [container] } },
    {
      apiVersion: "v1",
      kind: "Event",
      metadata,
      involvedObject,
      reason: "Hostile",
      message: HOSTILE,
    },
    configMap("text", { page: HOSTILE }),
  );
  kubectl("-n hostile wait --for=condition=ready pod/pod --timeout=200s");
}

test("hostile names, annotations, logs and Events stay text", async ({ page }) => {
  createNamespace("hostile");
  const before = newestRevision();
  createHostileObjects();
  const expectText = async () => {
    await expect(page.getByRole("main")).toContainText(HOSTILE);
    await expect(page.locator("img[src=x], b")).toHaveCount(0);
  };

  for (const address of [
    "/objects/pod/hostile/pod?tab=summary",
    "/changes?ns=hostile&filter=role/",
    "/objects/pod/hostile/pod?tab=logs",
    "/kinds/events?ns=hostile&filter=onerror",
    "/objects/pod/hostile/pod?tab=events",
    "/objects/configmap/hostile/text?tab=yaml",
    `/compare?ns=hostile&from=${before}`,
    "/objects/configmap/hostile/text?tab=history",
    "/kinds/roles.rbac.authorization.k8s.io?ns=hostile",
  ]) {
    await leavePage(page);
    await open(page, address);
    await expectText();
  }

  await page.getByRole("gridcell", { name: HOSTILE }).click();
  await button(page, "Open as a page").click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText(HOSTILE);
  await button(page, "Delete").click();
  const quoted = String.raw`<img src=x onerror=alert(1)><b>'\''$(id)?#'`;
  await expect(page.getByRole("dialog")).toContainText(
    `kubectl delete -n hostile 'role.rbac.authorization.k8s.io/${quoted}`,
  );
  await button(page.getByRole("dialog"), "Delete").click();
  await expect.poll(() => kubectl("-n hostile get roles -o name")).toBe("");
});

unguarded(
  "the policy blocks an injected script and a request to another host",
  async ({ page }) => {
    await open(page, "/nowhere");
    const blocked = await page.evaluate(async () => {
      const directives: string[] = [];
      const both = new Promise((resolve) =>
        addEventListener("securitypolicyviolation", ({ effectiveDirective }) => {
          if (directives.push(effectiveDirective) === 2) resolve(undefined);
        }),
      );
      document.body.append(Object.assign(document.createElement("script"), { text: "0" }));
      await fetch("http://localhost:1/").catch(() => undefined);
      await both;
      return directives.sort();
    });
    expect(blocked).toEqual(["connect-src", "script-src-elem"]);
  },
);

unguarded(
  "another site cannot use the lent identity, even if it knows the URL",
  async ({ page }) => {
    const site = createServer((_request, response) =>
      response.setHeader("Content-Type", "text/html").end("<p>another site"),
    );
    await once(site.listen(0, "127.0.0.1"), "listening");
    const consoleUrl = variable("CONSOLE_URL");
    const url = new URL("../api/v1/namespaces/shop/configmaps", consoleUrl).href;
    const attack = async ([url, body]: [string, string]) => {
      const socket = new WebSocket(`${url.replace("http", "ws")}?watch=true`);
      const watch = new Promise((resolve) => {
        socket.onmessage = () => resolve("allowed");
        socket.onerror = () => resolve("refused");
      });
      const read = await fetch(url).then(
        () => "allowed",
        () => "refused",
      );
      // A body without a type needs no preflight, so only the server can refuse it.
      await fetch(url, { method: "POST", mode: "no-cors", body: new Blob([body]) }).catch(
        () => undefined,
      );
      return { read, watch: await watch };
    };
    const exists = (name: string) =>
      kubectl(`-n shop get configmap ${name} --ignore-not-found -o name`) !== "";

    await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}/`);
    const foreign = await page.evaluate(attack, [url, JSON.stringify(configMap("foreign"))] as [
      string,
      string,
    ]);
    expect([foreign, exists("foreign")]).toEqual([{ read: "refused", watch: "refused" }, false]);
    await page.evaluate((url) => void (location.href = url), consoleUrl);
    await expect(page.getByText("the request comes from another site")).toBeVisible();
    site.close();

    // The same code succeeds in the console's own origin.
    await page.goto(consoleUrl);
    const own = await page.evaluate(attack, [url, JSON.stringify(configMap("own"))] as [
      string,
      string,
    ]);
    expect([own, exists("own")]).toEqual([{ read: "allowed", watch: "allowed" }, true]);
    const rebound = await page.request.get(url, { headers: { Host: "evil.example" } });
    expect(rebound.status()).toBe(403);
  },
);

testInNewTab(
  "a viewer is offered no action, and forbidden and expired states say what to do",
  async ({ page }) => {
    await signIn(page, "viewer", "view");
    await expect(page.getByRole("region", { name: "Needs attention" })).toContainText(
      "deployment/stuck: 0/1 ready",
    );
    await expect(page.getByRole("contentinfo")).toContainText("ask for the role edit");

    // Each button asks first, so its absence counts only after the answers.
    const answers = ["update", "delete", "scale", "exec"].map((word) =>
      page.waitForResponse(
        (response) => response.request().postData()?.includes(`"${word}"`) ?? false,
      ),
    );
    await page
      .getByRole("region", { name: "Workloads" })
      .getByRole("link", { name: "web" })
      .click();
    await Promise.all(answers);
    await page.getByRole("tab", { name: "YAML" }).click();
    await expect(page.getByRole("tabpanel")).toContainText("kind: Deployment");
    await expect(page.getByRole("tab")).toHaveText(["Summary", "YAML", "Events", "Logs", "Map"]);
    await expect(button(page, /^(Edit|Scale|Restart|Delete|Undo|Restore)/)).toHaveCount(0);

    await visit(page, "/kinds/secrets");
    await expect(page.getByRole("main")).toContainText(
      /You may not read this.*ask an administrator/,
    );
    kubectl("-n shop delete serviceaccount viewer");
    await expect(async () => {
      await page.reload();
      await expect(page.getByRole("alert")).toContainText("The token has expired", {
        timeout: 5_000,
      });
    }).toPass();
  },
);

testInNewTab(
  "an editor's token works on a member's own console, with watches",
  async ({ page }) => {
    await signIn(page, "editor", "edit");
    await visit(page, "/objects/configmap/shop/settings");
    await expect(button(page, "Edit")).toBeVisible();
    kubectl("-n shop label configmap settings watched=yes");
    await expect(page.getByRole("region", { name: "Labels" })).toContainText("watched");

    await button(page, "Sign out").click();
    await expect(page.getByLabel("Bearer token")).toBeVisible();
    expect(await page.evaluate(() => [sessionStorage.length, localStorage.length])).toEqual([0, 0]);
  },
);
