// The console offers the server's repair, shows all that it will write, and reports its result.
import type { Page } from "@playwright/test";
import { button, expect, leavePage, open, test, testInNewTab } from "./browser";
import { IMAGE, configMap, deployment } from "./manifests";
import { apply, createNamespace, kubectl, newestRevision, rutter } from "./programs";

/** Sets values of the ConfigMap `settings`, and returns the revision. */
function set(namespace: string, user: string, data: Record<string, string>): string {
  return kubectl(
    `-n ${namespace} --as ${user} --as-group system:masters patch configmap settings -p`,
    JSON.stringify({ data }),
    "--output=jsonpath={.metadata.resourceVersion}",
  );
}

function read(namespace: string, key: string): string {
  return kubectl(`-n ${namespace} get configmap settings -o jsonpath={.data.${key}}`);
}

async function openUndo(page: Page, namespace: string, operation: RegExp) {
  await open(page, `/changes?ns=${namespace}`);
  await button(page, operation).click();
  return page.getByRole("dialog");
}

/** Returns the JSON answer of `rutter why`, which ends with a code of its own for a problem. */
function why(namespace: string) {
  try {
    return JSON.parse(rutter("why", "-n", namespace, "--output", "json"));
  } catch (error) {
    return JSON.parse((error as { stdout: string }).stdout);
  }
}

testInNewTab("the button sends the repair that rutter why prints", async ({ page }) => {
  createNamespace("twice");
  apply("twice", configMap("settings", { PORT: "8080" }), deployment("web"));
  kubectl("-n twice rollout status deployment/web --timeout=200s");
  const first = set("twice", "bob", { PORT: "eighty" });
  set("twice", "carol", { PORT: "ninety" });
  kubectl("-n twice rollout restart deployment/web");
  const attention = page.getByRole("region", { name: "Needs attention" });
  await open(page, "/?ns=twice");
  await expect(attention).toContainText("Confirmed");
  await expect(attention).not.toContainText("could not be read");

  await test.step("an answer says that it lacks the output", async () => {
    await open(page, `/?ns=twice&at=${newestRevision()}`);
    await expect(attention).toContainText(/output of pod\/web-\S+ is not known for a past moment/);
    // The request is never answered.
    await page.route(/\/log\?/, () => {});
    await open(page, "/objects/deployment/twice/web");
    await expect(page.getByRole("note")).toContainText(/output of pod\/web-\S+ could not be read/);
    await page.unrouteAll({ behavior: "ignoreErrors" });
  });

  const { commands, requests } = why("twice").repair;
  expect(commands).toEqual([`rutter undo -n twice ${first} --force`]);
  await open(page, "/?ns=twice");
  const undo = button(attention, /^Undo the suspect: .*carol/);
  await expect(undo).toContainClass("bg-solid");
  const dryRun = page.waitForRequest(/transactions\?dryRun/);
  await undo.click();
  expect((await dryRun).postDataJSON().spec).toEqual(requests[0].spec);
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByText(commands[0], { exact: true })).toBeVisible();
  await expect(dialog.getByRole("insertion")).toHaveText("8080");
  await button(dialog, "Undo").click();
  await expect(dialog.getByRole("status")).toContainText("Written as revision");
  await button(dialog, "Close").click();
  expect(read("twice", "PORT")).toBe("8080");
  expect(why("twice").verdict).not.toBe("Confirmed");
  await expect(attention).not.toContainText("Confirmed");
});

test("the undo of a running pod's port names the restart that is left to do", async ({ page }) => {
  createNamespace("probe");
  apply("probe", configMap("settings", { PORT: "8080" }), deployment("web"));
  kubectl("-n probe rollout status deployment/web --timeout=200s");
  set("probe", "bob", { PORT: "9090" });
  kubectl("-n probe delete pods --all --grace-period=1");
  await expect.poll(() => kubectl("-n probe get pods")).toMatch(/0\/1 +Running/);

  const dialog = await openUndo(page, "probe", /^Undo: .*bob changed configmap/);
  const restart = dialog.locator("code", { hasText: /^kubectl (rollout restart|delete)/ });
  await expect(restart).toBeVisible();
  await button(dialog, "Undo").click();
  await expect(dialog.getByRole("status")).toContainText("Written as revision");
  await expect(restart).toBeVisible();
  await expect(dialog.locator("svg.text-warn")).toBeVisible();
  await expect(dialog).not.toContainText("`");
  await expect(page.getByRole("alertdialog")).toBeHidden();
  await button(dialog, "Close").click();

  // The pod still runs with the wrong port.
  await open(page, "/?ns=probe");
  const attention = page.getByRole("region", { name: "Needs attention" });
  // A start counts as failed after two minutes, and an idle page asks again once a minute.
  await expect(attention).toContainText("was taken back", { timeout: 270_000 });
  await expect(attention).not.toContainText("Confirmed");
  await expect(button(attention, /^Undo/)).toBeHidden();
  kubectl("delete namespace probe --wait=false");
});

test("a changed line of a long value is shown, also in a long namespace", async ({ page }) => {
  const namespace = "n".repeat(63);
  const lines = Array.from({ length: 40 }, (_, index) => `line ${index + 1}`);
  createNamespace(namespace);
  apply(namespace, configMap("settings", { FILE: lines.join("\n") }));
  set(namespace, "bob", { FILE: lines.with(29, "line thirty").join("\n") });
  const around = (line: string) => `… 28 equal lines\nline 29\n${line}\nline 31\n… 9 equal lines`;

  await open(page, `/changes?ns=${namespace}`);
  await expect(page.getByRole("insertion")).toHaveText(around("line thirty"));
  await button(page, /^Undo: .*bob changed/).click();
  const written = page.getByRole("list", { name: "Written objects" });
  await expect(written.getByRole("insertion")).toHaveText(around("line 30"));
  await expect(written.getByRole("deletion")).toHaveText(around("line thirty"));
  const isClipped = (value: Element) => value.scrollHeight > value.clientHeight;
  expect(await written.getByRole("insertion").evaluate(isClipped)).toBe(false);
  expect((await written.getByRole("list").boundingBox())?.width).toBeGreaterThan(400);
});

test("Restore brings back the version of its own deletion", async ({ page }) => {
  createNamespace("again");
  const createAndDelete = (value: string) => {
    apply("again", configMap("settings", { VERSION: value }));
    kubectl("-n again delete configmap settings");
    return newestRevision();
  };
  const between = createAndDelete("first");
  createAndDelete("second");

  const restore = button(page, "Restore configmap/settings");
  for (const [address, target, version] of [
    [`/deleted?ns=again&at=${between}`, restore, "first"],
    [`/objects/configmap/again/settings?at=${between}`, restore, "first"],
    ["/deleted?ns=again", restore.nth(2), "second"],
  ] as const) {
    await leavePage(page);
    await open(page, address);
    await target.click();
    await button(page.getByRole("dialog"), "Restore").click();
    await expect(page.getByRole("dialog")).toBeHidden();
    expect(read("again", "VERSION")).toBe(version);
    kubectl("-n again delete configmap settings");
  }
});

test("an object of a restored namespace has its own undo and its own deletion", async ({
  page,
}) => {
  createNamespace("back");
  kubectl("-n back create secret generic cred --from-literal=key=value");
  kubectl("--as carol --as-group system:masters delete namespace back --timeout=200s");
  rutter("restore", "namespace/back", "--yes");

  await open(page, "/changes?ns=back&filter=created+cred");
  await button(page, /^Undo: .* created secret\/cred/)
    .first()
    .click();
  const dialog = page.getByRole("dialog");
  const written = dialog.getByRole("list", { name: "Written objects" }).getByRole("listitem");
  await expect(written).toHaveText([/^deletesecret\/cred/]);
  await button(dialog, "Cancel").click();
  await open(page, "/changes?ns=back");
  const only = button(page, /^Undo only revision \d+ of secret\/cred/).first();
  await only.click();
  await expect(written).toHaveText([/^deletesecret\/cred/]);
  await button(dialog, "Cancel").click();

  kubectl("-n back --as bob delete secret cred");
  await open(page, "/deleted?ns=back");
  const rows = page.getByRole("main").getByRole("listitem");
  await expect(rows).toHaveText([
    /^secret\/cred.*deleted by .*bob.*Restore$/,
    /^namespace\/back was deleted by .*carol.*With \d objects.*Created again$/,
  ]);
});

test("a field that was changed and changed back is a conflict", async ({ page }) => {
  createNamespace("thrice");
  apply("thrice", configMap("settings", { MODE: "one" }));
  set("thrice", "bob", { MODE: "two" });
  set("thrice", "carol", { MODE: "three" });
  set("thrice", "dave", { MODE: "two" });
  const dialog = await openUndo(page, "thrice", /^Undo: .*bob changed/);
  await expect(dialog.getByRole("alert").first()).toContainText(/carol|dave/);
  await expect(button(dialog, "Undo")).toBeDisabled();

  await test.step("a forced undo says that its object is gone", async () => {
    await button(dialog, "Cancel").click();
    kubectl("-n thrice delete configmap settings");
    await button(page, /^Undo: .*bob changed/).click();
    await dialog.getByText("Overwrite later changes").click();
    await expect(dialog).toContainText("--force");
    await expect(dialog).toContainText(/configmap\/settings.*(no longer exists|deleted)/);
    await expect(dialog.getByRole("status", { name: "Loading" })).toBeHidden();
    await expect(dialog).not.toContainText("already like that");
    await expect(button(dialog, "Undo")).toBeDisabled();
  });
});

test("the undo of an author's work names what it keeps and cannot take back", async ({ page }) => {
  createNamespace("work");
  apply("work", configMap("settings", { MODE: "good", LEVEL: "info" }));
  kubectl("-n work create secret generic cred --from-literal=key=value");
  kubectl("-n work --as bob create configmap extra");
  set("work", "carol", { OTHER: "kept" });
  set("work", "bob", { MODE: "fast", LEVEL: "debug" });
  set("work", "carol", { LEVEL: "warn" });
  kubectl("-n work --as bob get secret cred");

  const dialog = await openUndo(page, "work", /^Undo: .*bob created configmap/);
  const widen = dialog.getByText("The author's later changes too");
  // A member records a read a moment after it.
  await expect(async () => {
    await widen.click();
    await expect(dialog.getByRole("group", { name: "Accesses" })).toContainText("secret/cred", {
      timeout: 5_000,
    });
  }).toPass();
  await expect(dialog).toContainText(/rutter undo -n work --by .*bob.* --since \d+/);
  await button(dialog, "Undo").click();
  await expect(dialog.getByRole("status")).toContainText("Written as revision");
  await expect(dialog.getByRole("paragraph").filter({ hasText: /^kept/ })).toContainText("carol");
  await expect(dialog).toContainText("secret/cred");
  expect([read("work", "MODE"), read("work", "LEVEL")]).toEqual(["good", "warn"]);
  expect(kubectl("-n work get configmap extra --ignore-not-found")).toBe("");
});

testInNewTab("the retry of an undo whose answer was lost reports the write", async ({ page }) => {
  createNamespace("cut");
  apply("cut", configMap("settings", { MODE: "good" }));
  set("cut", "bob", { MODE: "fast" });
  const dialog = await openUndo(page, "cut", /^Undo: .*bob changed/);
  await page.route(/\/transactions$/, (route) => route.fetch().then(() => route.abort()), {
    times: 1,
  });
  await button(dialog, "Undo").click();
  await expect(dialog.getByRole("alert")).toContainText("not known whether it was written");
  expect(read("cut", "MODE")).toBe("good");

  const revision = kubectl("-n cut get cm settings -o jsonpath={.metadata.resourceVersion}");
  await button(dialog, "Undo").click();
  await expect(page.getByText(`Already written as revision ${revision}`)).toBeVisible();
});

test("a preview has what controllers then do, and what happens to data", async ({ page }) => {
  createNamespace("volume");
  const claim = {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { name: "files" },
    spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Mi" } } },
  };
  apply("volume", claim);
  const volumes = [{ name: "files", persistentVolumeClaim: { claimName: "files" } }];
  const containers = [{ name: "hello", image: IMAGE }];
  apply("volume", deployment("web", { volumes, containers }));
  kubectl("-n volume rollout status deployment/web --timeout=200s");
  const volume = kubectl("-n volume get pvc files -o jsonpath={.spec.volumeName}");

  await open(page, "/changes?ns=volume&filter=created+deployment");
  await button(page, /^Undo: .* created deployment/).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByRole("list", { name: "Through controllers" })).toContainText(
    "deletepod/web-",
  );
  await button(dialog, "Cancel").click();
  await open(page, "/changes?ns=volume&filter=created+persistentvolumeclaim");
  await button(page, /^Undo: .* created persistentvolumeclaim/).click();
  await expect(dialog.getByRole("alert")).toContainText(/although pod\/web-.* uses it/);
  await dialog.getByText("Overwrite later changes", { exact: true }).click();
  await expect(dialog.getByRole("paragraph").filter({ hasText: /^Data/ })).toContainText("files");
  await button(dialog, "Cancel").click();

  await test.step("a restored volume stays", async () => {
    kubectl("delete namespace volume --timeout=200s");
    await expect.poll(() => kubectl(`get pv ${volume} --ignore-not-found`)).toBe("");
    await open(page, `/objects/persistentvolume/-/${volume}`);
    await button(page, `Restore persistentvolume/${volume}`).click();
    await expect(dialog).toContainText("reserved for a new claim");
    await button(dialog, "Restore").click();
    await expect(dialog).toBeHidden();
    const phase = () => kubectl(`get pv ${volume} --ignore-not-found -o jsonpath={.status.phase}`);
    await expect.poll(phase).toBe("Available");
    kubectl(`delete pv ${volume}`);
  });
});
