// The dialogs that write one object, when others write too, and for users with few rights.
import type { Page } from "@playwright/test";
import { once } from "node:events";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { text as readBody } from "node:stream/consumers";
import { button, expect, open, test, testInNewTab, visit } from "./browser";
import {
  confirm,
  copyText,
  createRaw,
  cutNextWrite,
  openEditor,
  parseRaw,
  pasteIntoCreate,
  pasteText,
  replaceInEditor,
} from "./editing";
import { IMAGE, configMap, deployment } from "./manifests";
import { apply, createNamespace, kubectl, members } from "./programs";

function read(object: string, path: string): string {
  return kubectl(`-n edits get ${object} -o jsonpath={${path}}`);
}

function patchAsBob(object: string, patch: object) {
  kubectl(`-n edits --as bob patch ${object} -p`, JSON.stringify(patch));
}

function createDeployment(name: string, spec: object = {}) {
  const containers = [{ name: "hello", image: IMAGE, env: [{ name: "MODE", value: "old" }] }];
  const object = deployment(name, { schedulerName: "none", containers });
  apply("edits", { ...object, spec: { ...object.spec, ...spec } });
}

/** Signs in as an account whose only rights in the namespace are these. */
async function signInWith(page: Page, account: string, verbs: string, resources: string) {
  kubectl(`-n edits create serviceaccount ${account}`);
  kubectl(`-n edits create role ${account} --verb=${verbs} --resource=${resources}`);
  kubectl(
    `-n edits create rolebinding ${account} --role=${account} --serviceaccount=edits:${account}`,
  );
  await page.goto(`https://${members()[0]?.api.replace("https://", "")}/console/`);
  await page.getByLabel("Bearer token").fill(kubectl(`-n edits create token ${account}`).trim());
  await page.keyboard.press("Enter");
  await expect(page.getByRole("button", { name: "Namespace: edits" })).toBeVisible();
}

test.beforeAll(() => createNamespace("edits"));

test.afterAll(() => {
  kubectl("delete namespace edits --wait=false");
});

test("an edit merges with a scaling, another variable and a write of the status", async ({
  page,
}) => {
  createDeployment("merged");
  const applied = () =>
    read(
      "deployment/merged",
      String.raw`.metadata.annotations.kubectl\.kubernetes\.io/last-applied-configuration`,
    );
  const before = applied();
  const dialog = await openEditor(page, "deployment/edits/merged");
  await replaceInEditor(page, "value: old", "value: new");
  kubectl("-n edits --as bob scale deployment merged --replicas=3");
  kubectl("-n edits --as bob set env deployment/merged OTHER=bob");

  // This write comes between the console's read and its own write.
  const isSave = (url: URL) => url.searchParams.has("fieldManager");
  await page.route(
    isSave,
    (route) => {
      kubectl(
        "-n edits patch deployment merged --subresource=status -p",
        '{"status": {"collisionCount": 7}}',
      );
      return route.continue();
    },
    { times: 1 },
  );
  await confirm(dialog, "Save");
  expect(read("deployment/merged", ".spec.template.spec.containers[0].env[*].value")).toBe(
    "new bob",
  );
  expect(read("deployment/merged", ".spec.replicas")).toBe("3");
  expect(read("deployment/merged", ".status.collisionCount")).toBe("7");
  expect(applied()).toBe(before);
});

test("a conflict names its author, and only a value that was shown is overwritten", async ({
  page,
}) => {
  apply("edits", configMap("contested", { MODE: "old" }));
  const dialog = await openEditor(page, "configmap/edits/contested");
  await replaceInEditor(page, "MODE: old", "MODE: mine");
  patchAsBob("configmap/contested", { data: { MODE: "fast", OTHER: "kept" } });
  await button(dialog, "Save").click();
  const conflict = dialog.getByRole("alert").getByRole("listitem").first();
  await expect(conflict).toContainText(/ bob, on .*data\.MODE.*old.*fast.*Your text.*old.*mine/);

  await dialog.getByText("Overwrite these changes").click();
  patchAsBob("configmap/contested", { data: { MODE: "slow" } });
  await button(dialog, "Save").click();
  await expect(conflict).toContainText("slow");
  expect(read("configmap/contested", ".data.MODE")).toBe("slow");

  await dialog.getByText("Overwrite these changes").click();
  await confirm(dialog, "Save");
  expect(read("configmap/contested", ".data")).toBe('{"MODE":"mine","OTHER":"kept"}');
});

test("an edit of a deleted or replaced object says so, and keeps the text", async ({ page }) => {
  apply("edits", configMap("gone", { MODE: "old" }));
  const dialog = await openEditor(page, "configmap/edits/gone");
  await replaceInEditor(page, "MODE: old", "MODE: mine");
  kubectl("-n edits delete configmap gone");
  await button(dialog, "Save").click();
  await expect(dialog.getByRole("alert")).toContainText("The object was deleted meanwhile.");

  apply("edits", configMap("gone", { MODE: "old" }));
  await button(dialog, "Save").click();
  await expect(dialog.getByRole("alert")).toContainText("another one has its name");
  expect(await copyText(page)).toContain("MODE: mine");
  expect(read("configmap/gone", ".data.MODE")).toBe("old");
  await button(dialog, "Cancel").click();
});

test("a ConfigMap of the largest size is edited while another user changes it", async ({
  page,
}) => {
  const large = 'a line with "quotes"\n'.repeat(49_000);
  createRaw("/api/v1/namespaces/edits/configmaps", configMap("large", { MODE: "old", large }));
  const dialog = await openEditor(page, "configmap/edits/large");
  await replaceInEditor(page, "MODE: old", "MODE: new");
  patchAsBob("configmap/large", { data: { OTHER: "kept" } });
  await confirm(dialog, "Save");
  expect(read("configmap/large", ".data['MODE','OTHER']")).toBe("new kept");
  kubectl("-n edits delete configmap large");
});

testInNewTab(
  "a user without patch and history edits a Secret, and learns no author",
  async ({ page }) => {
    kubectl("-n edits create secret generic login --from-literal=user=a --from-literal=password=a");
    await signInWith(page, "updater", "get,list,watch,update", "secrets");
    await visit(page, "/objects/secret/edits/login?tab=yaml");
    await expect(page.getByRole("tabpanel")).toContainText(/password: "?\(hidden\)/);
    await button(page, "Edit").click();
    const dialog = page.getByRole("dialog");
    await replaceInEditor(page, "password: YQ==", "password: Yg==");
    patchAsBob("secret/login", { stringData: { user: "c", password: "c" } });

    const answer = page.waitForResponse(/yaml\/merge/);
    await button(dialog, "Save").click();
    await expect(dialog.getByRole("alert")).toContainText(/Somebody else.*data\.password/);
    expect(await (await answer).text()).not.toMatch(/bob|Yw==/);
    await dialog.getByText("Overwrite these changes").click();
    await confirm(dialog, "Save");
    expect(read("secret/login", ".data")).toBe('{"password":"Yg==","user":"Yw=="}');
  },
);

testInNewTab(
  "a user who may patch the scale, but not get it, starts from its number",
  async ({ page }) => {
    createDeployment("patched", { replicas: 2 });
    await signInWith(page, "scaler", "list,watch,patch", "deployments,deployments/scale");
    await visit(page, "/objects/deployment/edits/patched");
    await button(page, "Scale").click();
    await expect(page.getByRole("textbox", { name: "Replicas" })).toHaveValue("2");
    await page.keyboard.type("0\n");
    await expect.poll(() => read("deployment/patched", ".spec.replicas")).toBe("0");
  },
);

testInNewTab("an object of an aggregated API server is edited", async ({ page }) => {
  const server = await startAggregatedServer();
  try {
    await expect.poll(() => kubectl("get --raw /apis")).toContain("sea.example.com");
    await expect(async () => {
      await open(page, "/objects/flounder/edits/flat");
      await page.reload();
      await expect(button(page, "Edit")).toBeVisible({ timeout: 10_000 });
    }).toPass();
    const dialog = await openEditor(page, "flounder/edits/flat");
    await replaceInEditor(page, "colour: grey", "colour: brown");
    server.stored = server.stored.replace('"depth":1', '"depth":2');
    await confirm(dialog, "Save");
    expect(server.stored).toContain('{"colour":"brown","depth":2,"id":1234567890123456789}');
  } finally {
    kubectl("delete apiservice v1.sea.example.com");
    server.stop();
  }
});

/** Serves one Flounder, whose JSON is `stored`. */
async function startAggregatedServer() {
  const apiVersion = "sea.example.com/v1";
  const metadata = {
    name: "flat",
    namespace: "edits",
    uid: "1",
    resourceVersion: "1",
    creationTimestamp: "2026-01-01T00:00:00Z",
  };
  const spec = { colour: "grey", depth: 1, id: JSON.rawJSON("1234567890123456789") };
  const resource = {
    name: "flounders",
    singularName: "flounder",
    kind: "Flounder",
    namespaced: true,
    verbs: ["get", "list", "update"],
  };
  const list = { apiVersion, kind: "FlounderList", metadata: {} };
  const state = {
    stored: JSON.stringify({ apiVersion, kind: "Flounder", metadata, spec }),
    stop: () => server.close().closeAllConnections(),
  };

  // The APIService does not verify the certificate, so that of the test's own user will do.
  const { user } = JSON.parse(kubectl("config view --flatten --minify -o json")).users[0];
  const [cert, key] = ["certificate", "key"].map((part) => atob(user[`client-${part}-data`]));
  const server = createServer({ cert, key }, async (request, response) => {
    if (request.method === "PUT") state.stored = await readBody(request);
    const answers: Record<string, string> = {
      v1: JSON.stringify({
        kind: "APIResourceList",
        groupVersion: apiVersion,
        resources: [resource],
      }),
      flounders: JSON.stringify({ ...list, items: [parseRaw(state.stored)] }),
      flat: state.stored,
    };
    const answer = answers[request.url?.split("?")[0]?.split("/").at(-1) ?? ""];
    response.writeHead(answer ? 200 : 404, { "Content-Type": "application/json" }).end(answer);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");

  kubectl("-n edits create service externalname sea --external-name localhost");
  const service = { namespace: "edits", name: "sea", port: (server.address() as AddressInfo).port };
  apply("edits", {
    apiVersion: "apiregistration.k8s.io/v1",
    kind: "APIService",
    metadata: { name: "v1.sea.example.com" },
    spec: {
      group: "sea.example.com",
      version: "v1",
      service,
      insecureSkipTLSVerify: true,
      groupPriorityMinimum: 100,
      versionPriority: 1,
    },
  });
  return state;
}

testInNewTab("the browser asks before a reload drops an edit", async ({ page }) => {
  apply("edits", configMap("reloaded", { MODE: "old" }));
  await openEditor(page, "configmap/edits/reloaded");
  await replaceInEditor(page, "MODE: old", "MODE: new");
  const asking = page.waitForEvent("dialog");
  await page.evaluate(() => void setTimeout(() => location.reload()));
  const question = await asking;
  expect(question.type()).toBe("beforeunload");
  await question.dismiss();
  expect(await copyText(page)).toContain("MODE: new");
});

test("Scale does not overwrite a number that it has not shown", async ({ page }) => {
  createDeployment("scaled");
  await open(page, "/objects/deployment/edits/scaled");
  await button(page, "Scale").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("textbox", { name: "Replicas" }).fill("2");
  kubectl("-n edits --as bob scale deployment scaled --replicas=5");
  await button(dialog, "Scale").click();
  await expect(dialog.getByRole("alert")).toContainText("scaled from 1 to 5 meanwhile");
  expect(read("deployment/scaled", ".spec.replicas")).toBe("5");
  await confirm(dialog, "Scale");
  expect(read("deployment/scaled", ".spec.replicas")).toBe("2");
});

test("Create names the line of an error, and creates each object once", async ({ page }) => {
  const generated =
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {generateName: once-, labels: {once: a}}\n";
  const count = () => kubectl("-n edits get configmaps -l once -o name").split("\n").length - 1;
  const dialog = await pasteIntoCreate(page, "edits", generated.replace("v1", "1"));
  await button(dialog, "Create").click();
  await expect(dialog.getByRole("alert")).toContainText(/Line 1: .*apiVersion/);

  await pasteText(page, `${generated}---\n${generated.replace("once-", "Invalid-")}`);
  await button(dialog, "Create").click();
  await expect(dialog.getByRole("alert")).toContainText(
    /Created configmap\/once-.*Line 6: .*invalid/s,
  );
  await replaceInEditor(page, "Invalid-", "valid-");
  await confirm(dialog, "Create");
  expect(count()).toBe(2);

  // Both clicks arrive before the page is rendered again.
  await pasteIntoCreate(page, "edits", generated);
  await button(dialog, "Create").evaluate((create: HTMLElement) => {
    create.click();
    create.click();
  });
  await expect(dialog).toBeHidden();
  await pasteIntoCreate(page, "edits", generated);
  await button(dialog, "Create").dblclick();
  await expect(dialog).toBeHidden();
  expect(count()).toBe(4);
});

test("Scale keeps the typed text, and refuses what is no whole number", async ({ page }) => {
  createDeployment("typed");
  await open(page, "/objects/deployment/edits/typed");
  await button(page, "Scale").click();
  const dialog = page.getByRole("dialog");
  const field = dialog.getByRole("textbox", { name: "Replicas" });
  for (const text of ["2.0", "2.7", "1e1", "-3", "1,0", "2147483648", ""]) {
    await field.clear();
    await field.pressSequentially(`${text}\n`);
    await expect(field).toHaveValue(text);
    await expect(dialog.getByText("Type a whole number")).toHaveCount(text ? 1 : 0);
    await expect(dialog).toContainText("--replicas=COUNT");
    await expect(button(dialog, "Scale")).toBeDisabled();
  }
  expect(read("deployment/typed", ".spec.replicas")).toBe("1");

  await test.step("the first number can be set again after a lost answer", async () => {
    await field.fill("1");
    await field.press("ArrowUp");
    await button(dialog, "Increase").click();
    await cutNextWrite(page);
    await button(dialog, "Scale").click();
    await expect(dialog.getByRole("alert")).toContainText("may have been written");
    expect(read("deployment/typed", ".spec.replicas")).toBe("3");
    await field.fill("1");
    await confirm(dialog, "Scale");
    expect(read("deployment/typed", ".spec.replicas")).toBe("1");
  });
});

test("after a write with an unknown result, Save gives what the text says", async ({ page }) => {
  const dialog = page.getByRole("dialog");
  const saveInVain = async (cut: "answer" | "request") => {
    await cutNextWrite(page, cut);
    const failure = page.waitForEvent("requestfailed", (request) => request.method() === "PUT");
    await button(dialog, "Save").click();
    await failure;
    await expect(dialog.getByRole("alert")).toContainText("may have been written");
  };
  const begin = async (name: string, cut: "answer" | "request") => {
    apply("edits", configMap(name, { a: "mine", b: "old" }));
    await openEditor(page, `configmap/edits/${name}`);
    await replaceInEditor(page, "a: mine", "a: v2");
    await saveInVain(cut);
    expect(read(`configmap/${name}`, ".data.a")).toBe(cut === "answer" ? "v2" : "mine");
  };

  await begin("lost", "answer");
  await replaceInEditor(page, "a: v2", "a: mine");
  await expect(button(dialog, "Save")).toBeEnabled();
  await replaceInEditor(page, "b: old", "b: new");
  patchAsBob("configmap/lost", { data: { c: "kept" } });
  await confirm(dialog, "Save");
  expect(read("configmap/lost", ".data")).toBe('{"a":"mine","b":"new","c":"kept"}');

  await test.step("only the first of two attempts was written", async () => {
    await begin("twice", "answer");
    await replaceInEditor(page, "a: v2", "a: v3");
    await saveInVain("request");
    await replaceInEditor(page, "a: v3", "a: v4");
    await confirm(dialog, "Save");
    expect(read("configmap/twice", ".data.a")).toBe("v4");
  });

  await test.step("another user's value is still a conflict", async () => {
    await begin("unsent", "request");
    patchAsBob("configmap/unsent", { data: { a: "bobs" } });
    await replaceInEditor(page, "a: v2", "a: v3");
    await button(dialog, "Save").click();
    await expect(dialog.getByRole("listitem").first()).toContainText(/ bob, on .*bobs/);
    await dialog.getByText("Overwrite these changes").click();
    await confirm(dialog, "Save");
    expect(read("configmap/unsent", ".data.a")).toBe("v3");
  });
});

test("a variable that another user has appended stays behind swapped ones", async ({ page }) => {
  createDeployment("ordered");
  kubectl("-n edits set env deployment/ordered MODE- A=1 B=1");
  const dialog = await openEditor(page, "deployment/edits/ordered");
  const swap = (line: string) => (line === "name: A" ? "name: B" : "name: A");
  await pasteText(page, (await copyText(page)).replace(/name: [AB]$/gm, swap));
  kubectl("-n edits --as bob set env deployment/ordered C=1");
  await confirm(dialog, "Save");
  expect(read("deployment/ordered", ".spec.template.spec.containers[0].env[*].name")).toBe("B A C");
});

test("Create says which objects an earlier attempt has or may have made", async ({ page }) => {
  const manifest = (name: string) =>
    `apiVersion: v1\nkind: ConfigMap\nmetadata: {${name}, labels: {again: a}}\ndata: {a: old}\n`;
  const text = ["name: first", "generateName: second-", "name: Third"].map(manifest).join("---\n");
  const dialog = await pasteIntoCreate(page, "edits", text);
  const expectAlert = async (text: RegExp) => {
    await button(dialog, "Create").click();
    await expect(dialog.getByRole("alert")).toContainText(text);
  };
  await expectAlert(/Created configmap\/first, configmap\/second-/);
  await pasteText(page, text.replaceAll("a: old", "a: new").replace("Third", "third"));
  await expectAlert(/first was created with the earlier text.*use Edit.*second-\w+ was created/s);
  expect(read("configmaps -l again", ".items[*].data.a")).toBe("old old new");

  await pasteText(page, manifest("generateName: cut-"));
  await cutNextWrite(page);
  await expectAlert(/may have been written.*another Create makes a second object/);
  await pasteText(page, manifest("name: cut"));
  await cutNextWrite(page);
  await expectAlert(/may have been written.*never creates it twice/);
  await expectAlert(/already exists.*answer was lost/);
  await button(dialog, "Cancel").click();
});

test("Restart refuses a paused Deployment, and Delete names a finalizer", async ({ page }) => {
  createDeployment("paused", { paused: true });
  patchAsBob("deployment/paused", { metadata: { finalizers: ["example.com/backup"] } });
  await open(page, "/objects/deployment/edits/paused");
  await button(page, "Restart").click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("kubectl rollout resume -n edits deployment/paused");
  await expect(button(dialog, "Restart")).toBeDisabled();
  await button(dialog, "Cancel").click();

  await button(page, "Delete").click();
  await confirm(dialog, "Delete");
  await expect(
    page.getByText("Deleting deployment/paused: it waits for the finalizer example.com/backup"),
  ).toBeVisible();
  patchAsBob("deployment/paused", { metadata: { finalizers: null } });
});
