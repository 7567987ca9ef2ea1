// What the tests of Create and Edit share. They compare objects as text, outside the browser.
import type { Locator, Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { button, expect, open } from "./browser";
import { kubectl, variable } from "./programs";

export const THING = { apiVersion: "tests.example.com/v1", kind: "Thing" };
/** The fields that change with each write, or that controllers write. */
const BOOKKEEPING = ["resourceVersion", "generation", "managedFields"];

/** Defines a kind that stores any field, and is scaled by `.spec.size`. */
export function defineThings() {
  const version = {
    name: "v1",
    served: true,
    storage: true,
    schema: { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } },
    subresources: { scale: { specReplicasPath: ".spec.size", statusReplicasPath: ".status.size" } },
    additionalPrinterColumns: [{ name: "Id", type: "integer", jsonPath: ".spec.id" }],
  };
  const names = { plural: "things", kind: "Thing" };
  const definition = {
    apiVersion: "apiextensions.k8s.io/v1",
    kind: "CustomResourceDefinition",
    metadata: { name: "things.tests.example.com" },
    spec: { group: "tests.example.com", scope: "Namespaced", names, versions: [version] },
  };
  kubectlWithInput("apply -f -", JSON.stringify(definition));
  kubectl("wait --for=condition=established crd/things.tests.example.com --timeout=200s");
}

export function kubectlWithInput(line: string, input: string): string {
  return execFileSync(variable("KUBECTL"), line.split(" "), {
    input,
    encoding: "utf8",
    stdio: "pipe",
    maxBuffer: Infinity,
  });
}

/** Sends the JSON as it is, whereas `kubectl create` would change some numbers. */
export function createRaw(collection: string, object: object) {
  kubectlWithInput(`create --raw ${collection} -f -`, JSON.stringify(object));
}

/** Parses JSON such that `JSON.stringify` gives each number its own text again. */
export function parseRaw(json: string) {
  return JSON.parse(json, (_key, value, { source = "" }: { source?: string } = {}) =>
    typeof value === "number" ? JSON.rawJSON(source) : value,
  );
}

/** The stored JSON of an object, without its status and its bookkeeping. */
export function storedText(path: string): string {
  const object = parseRaw(kubectl("get --raw", path));
  for (const name of BOOKKEEPING) delete object.metadata[name];
  return JSON.stringify({ ...object, status: undefined });
}

/** Opens the editor of an object such as `configmap/shop/settings`. */
export async function openEditor(page: Page, object: string): Promise<Locator> {
  await open(page, `/objects/${object}`);
  await expect(page.getByRole("heading", { level: 1 })).toHaveText(object.split("/")[2] ?? "");
  await button(page, "Edit").click();
  await expect(editorOf(page)).toContainText("apiVersion");
  return page.getByRole("dialog");
}

/** Opens Create on the list of ConfigMaps, and pastes a text. */
export async function pasteIntoCreate(page: Page, namespace: string, text: string) {
  await open(page, `/kinds/configmaps?ns=${namespace}`);
  await button(page, "Create").click();
  await expect(editorOf(page)).toContainText(`namespace: ${namespace}`);
  await pasteText(page, text);
  return page.getByRole("dialog");
}

/** Replaces the editor's text. */
export async function pasteText(page: Page, text: string) {
  await editorOf(page).press("Control+a");
  await editorOf(page).evaluate((editor, text) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/plain", text);
    editor.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true }));
  }, text);
}

/** Returns the editor's text, of which the page has only the visible lines. */
export async function copyText(page: Page): Promise<string> {
  await editorOf(page).press("Control+a");
  return editorOf(page).evaluate((editor) => {
    const clipboardData = new DataTransfer();
    editor.dispatchEvent(new ClipboardEvent("copy", { clipboardData, bubbles: true }));
    return clipboardData.getData("text/plain");
  });
}

export async function replaceInEditor(page: Page, old: string, replacement: string) {
  const text = await copyText(page);
  expect(text).toContain(old);
  await pasteText(page, text.replace(old, replacement));
}

/** Presses the dialog's button, and expects that it closes. */
export async function confirm(dialog: Locator, verb: string) {
  await button(dialog, verb).click();
  await expect(dialog).toBeHidden();
}

/** Cuts the answer to the next write of a dialog, or that write before it reaches the server. */
export async function cutNextWrite(page: Page, cut: "answer" | "request" = "answer") {
  await page.route(
    (url) => url.searchParams.has("fieldManager"),
    async (route) => {
      if (cut === "answer") await route.fetch();
      await route.abort();
    },
    { times: 1 },
  );
}

function editorOf(page: Page): Locator {
  return page.getByRole("dialog").getByRole("textbox", { name: "YAML" });
}
