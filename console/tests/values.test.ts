// What a user typed is what is stored, and what the user left alone stays as it is.
import { readFileSync } from "node:fs";
import { button, cellsOf, chooseInPalette, expect, open, test } from "./browser";
import { THING, confirm, createRaw, defineThings, kubectlWithInput, openEditor } from "./editing";
import { parseRaw, pasteIntoCreate, pasteText, replaceInEditor, storedText } from "./editing";
import { Generator, MARK } from "./generated";
import { IMAGE, configMap, deployment } from "./manifests";
import { apply, createNamespace, kubectl, newestRevision } from "./programs";

const THINGS = `/apis/${THING.apiVersion}/namespaces/values/things`;
const GENERATED_OBJECTS = Number(process.env.EDITED_OBJECTS ?? 24);
const SEED = Number(process.env.EDITED_SEED ?? 1);

/** A text, and the JSON of the objects that kubectl makes of it; null if kubectl refuses it. */
interface Case {
  name: string;
  text: string;
  objects: string[] | null;
}

function manifest(apiVersion: string, kind: string, name: string, rest: string): string {
  return `apiVersion: ${apiVersion}\nkind: ${kind}\nmetadata:\n  name: ${name}\n${rest}`;
}

const DOT = manifest(
  "apps/v1",
  "Deployment",
  "dot",
  `spec:
  replicas: 0
  selector: {matchLabels: {app: dot}}
  template:
    metadata: {labels: {app: dot}}
    spec:
      containers:
      - name: hello
        image: ${IMAGE}
        command:
        - serve
        - .
        env:
        - name: ROOT
          value: .
`,
);
const HASHES = manifest(
  "v1",
  "ConfigMap",
  "hashes",
  "data:\n  SHA: e123456\n  LINE: E2\n  START: 12:30\n",
);
const FIELDS = manifest(
  THING.apiVersion,
  "Thing",
  "fields",
  "spec: {path: ., e1: a, e2: b, at: 12:30}\n",
);

test.beforeAll(() => {
  createNamespace("values");
  defineThings();
});

test.afterAll(() => {
  kubectl("delete crd/things.tests.example.com namespace/values --wait=false");
});

test("Create stores kubectl's values, for several documents and a final separator", async ({
  page,
}) => {
  const dialog = await pasteIntoCreate(page, "values", `${DOT}---\n${HASHES}---\n${FIELDS}---\n`);
  await confirm(dialog, "Create");
  const read = (object: string) => JSON.parse(kubectl(`-n values get ${object} -o json`));
  expect(read("deployment/dot").spec.template.spec.containers).toMatchObject([
    { command: ["serve", "."], env: [{ name: "ROOT", value: "." }] },
  ]);
  expect(read("configmap/hashes").data).toEqual({ SHA: "e123456", LINE: "E2", START: "12:30" });
  expect(read("thing/fields").spec).toEqual({ path: ".", e1: "a", e2: "b", at: "12:30" });
});

test("an infinite number of replicas is an error with its line", async ({ page }) => {
  const web = deployment("infinite", { schedulerName: "none" });
  apply("values", { ...web, spec: { ...web.spec, replicas: 3 } });
  const dialog = await openEditor(page, "deployment/values/infinite");
  await pasteText(page, manifest("apps/v1", "Deployment", "infinite", "spec:\n  replicas: .inf\n"));
  await button(dialog, "Save").click();
  await expect(dialog.getByRole("alert")).toContainText("Line 6: ");
  await button(dialog, "Cancel").click();
  expect(kubectl("-n values get deployment infinite -o jsonpath={.spec.replicas}")).toBe("3");
});

test("a large integer is exact in lists, watches, summaries, YAML and differences", async ({
  page,
}) => {
  const [first, second, third] = [
    "1234567890123456789",
    "1234567890123456791",
    "1234567890123456793",
  ];
  const change = (id: string) =>
    kubectl("-n values patch thing large --type=merge -p", `{"spec": {"id": ${id}}}`);
  createRaw(THINGS, {
    ...THING,
    metadata: { name: "large" },
    spec: { id: JSON.rawJSON(first), note: "old" },
  });
  const dialog = await openEditor(page, "thing/values/large");
  await replaceInEditor(page, "note: old", "note: new");
  await confirm(dialog, "Save");
  expect(storedText(`${THINGS}/large`)).toContain(`{"id":${first},"note":"new"}`);

  const from = newestRevision();
  await open(page, "/kinds/things.tests.example.com?ns=values&filter=large");
  await expect.poll(async () => (await cellsOf(page)).flat()).toContain(first);
  change(second);
  await expect.poll(async () => (await cellsOf(page)).flat()).toContain(second);

  const main = page.getByRole("main");
  await open(page, "/objects/thing/values/large?tab=summary");
  await expect(page.getByRole("region", { name: "Details" })).toContainText(second);
  await page.getByRole("tab", { name: "YAML" }).click();
  await expect(main).toContainText(`id: ${second}`);
  await page.getByRole("tab", { name: "History" }).click();
  await expect(page.locator(".cm-deletedChunk")).toContainText(`id: ${first}`);
  await expect(page.locator(".cm-changedLine")).toContainText(`id: ${second}`);
  await open(page, `/compare?ns=values&from=${from}`);
  await expect(main.locator("del", { hasText: first })).toBeVisible();
  await open(page, "/changes?ns=values&filter=large");
  await expect(main.locator("ins", { hasText: second })).toBeVisible();
  change(third);
  // The page does not watch this kind, but a new ConfigMap refreshes it.
  apply("values", configMap("refresh"));
  await expect(main.locator("ins", { hasText: third })).toBeVisible();
});

test("an edit keeps a value of white space", async ({ page }) => {
  apply("values", configMap("blank", { BLANK: " \n", MODE: "old" }));
  const dialog = await openEditor(page, "configmap/values/blank");
  await replaceInEditor(page, "MODE: old", "MODE: new");
  await confirm(dialog, "Save");
  const stored = storedText("/api/v1/namespaces/values/configmaps/blank");
  expect(stored).toContain(String.raw`{"BLANK":" \n","MODE":"new"}`);
});

test("Scale starts from the number of a custom object, and Enter confirms it", async ({ page }) => {
  apply("values", { ...THING, metadata: { name: "sized" }, spec: { size: 4, replicas: 9 } });
  await open(page, "/objects/thing/values/sized");
  await button(page, "Scale").click();
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByRole("textbox", { name: "Replicas" })).toHaveValue("4");
  await expect(button(dialog, "Scale")).toBeDisabled();
  await page.keyboard.type("12\n");
  await expect(dialog).toBeHidden();
  expect(storedText(`${THINGS}/sized`)).toContain('{"replicas":9,"size":12}');
});

test("the palette finds a custom object by its kind without the group", async ({ page }) => {
  apply("values", { ...THING, metadata: { name: "sought" } });
  await open(page, "/kinds/configmaps?ns=values");
  await chooseInPalette(page, "thing/sou", "thing.tests.example.com/sought");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("sought");
});

test("an edit of one field of a generated object leaves all others identical", async ({ page }) => {
  test.slow();
  const generator = new Generator(SEED);
  for (let index = 0; index < GENERATED_OBJECTS; index++) {
    const name = `generated-${index}`;
    const { collection, kind, object } = generator.generate("values", name, index);
    createRaw(collection, object);
    const before = storedText(`${collection}/${name}`);
    expect(before).toContain(MARK);

    const dialog = await openEditor(page, `${kind}/values/${name}`);
    await replaceInEditor(page, MARK, "edited");
    await confirm(dialog, "Save");
    const after = storedText(`${collection}/${name}`);
    expect(after, `${name} of seed ${SEED}`).toBe(before.replace(MARK, "edited"));
  }
});

// The suite `reader` of `make compat` passes its cases in the file READER_CASES.
test("Create sends what kubectl reads from generated documents", async ({ page }) => {
  test.slow();
  const file = process.env.READER_CASES;
  const lines = file && readFileSync(file, "utf8").split("\n").filter(Boolean);
  const cases: Case[] = lines ? lines.map((line) => JSON.parse(line)) : ownCases();

  // No object is stored, so the cases need neither valid nor unique names.
  let sent: string[] = [];
  const isCreate = (url: URL) => url.searchParams.has("fieldManager");
  await page.route(isCreate, (route) => {
    sent.push(route.request().postData() ?? "");
    return route.fulfill({ status: 201, json: { metadata: { name: "sent" } } });
  });
  const differing: string[] = [];
  for (const { name, text, objects } of cases) {
    sent = [];
    const dialog = await pasteIntoCreate(page, "values", text);
    await button(dialog, "Create").click();
    const alert = dialog.getByRole("alert");
    await expect.poll(async () => (await dialog.isHidden()) || alert.isVisible()).toBe(true);
    const problem = (await dialog.isVisible()) ? await alert.textContent() : undefined;
    if (problem) await button(dialog, "Cancel").click();

    const [found, expected] = [sent, objects ?? []].map((all) => all.map(canonical).join("\n"));
    const isRefused = objects === null || objects.length === 0;
    if (found !== expected || Boolean(problem) !== isRefused) {
      differing.push(`${name}: ${problem ?? found} instead of ${expected || "an error"}`);
    }
  }
  await page.unroute(isCreate);
  expect(differing).toEqual([]);
});

function ownCases(): Case[] {
  const thing = (spec: string) => manifest(THING.apiVersion, "Thing", "case", `spec: ${spec}`);
  const texts = [
    thing(
      "[0644, 089, 0x1F, 1_000, 1.00076e+09, 2.0, 0.1, 1234567890123456789, y, Off, ~, 2001-01-01]",
    ),
    thing("\n  a: &a {x: 1}\n  b: {<<: *a, z: 2}\n  1: one\n  on: two\n"),
    thing("|\n  no final newline"),
    `# only a comment\n---\n${thing("1")}\n--- # next\n${thing("2")}\n---\n`.replaceAll(
      "\n",
      "\r\n",
    ),
    thing(".inf"),
    thing("[a"),
  ];
  return texts.map((text, index) => ({
    name: `text ${index}`,
    text,
    objects: readByKubectl(text),
  }));
}

function readByKubectl(text: string): string[] | null {
  try {
    const printed = kubectlWithInput("label --local -f - --dry-run=client -o json none-", text);
    const objects = printed.trim().split(/(?<=^\})\n/m);
    return objects.map((json) => json.replace('"labels": {},', ""));
  } catch (error) {
    // Only kubectl's refusal has this status.
    if ((error as { status?: number }).status === 1) return null;
    throw error;
  }
}

/** Sorts the keys. An integer keeps its digits, and any other number gets JavaScript's notation. */
function canonical(json: string): string {
  return JSON.stringify(parseRaw(json), (_key, value) => {
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
    if (Object.getPrototypeOf(value) === null)
      return /^-?\d{1,19}$/.test(value.rawJSON) ? value : Number(value.rawJSON);
    return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
  });
}
