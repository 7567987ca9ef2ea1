// Two incidents, each repaired by keyboard alone.
import { button, chooseInPalette, expect, open, pressByKeyboard, test } from "./browser";
import { configMap, deployment } from "./manifests";
import { apply, createNamespace, kubectl } from "./programs";

test("a bad release is found and undone by keyboard alone", async ({ page }) => {
  createNamespace("release");
  apply("release", configMap("settings", { PORT: "8080" }), deployment("web"));
  kubectl("-n release rollout status deployment/web --timeout=200s");
  await open(page, "/?ns=release");
  const attention = page.getByRole("region", { name: "Needs attention" });
  await expect(attention).toContainText("No object reports a problem");

  kubectl("-n release --as bob patch configmap settings -p", '{"data": {"PORT": "eighty"}}');
  kubectl("-n release rollout restart deployment/web");
  await expect(attention).toContainText('PORT is "eighty", which is not a port');
  await expect(attention).toContainText("data.PORT: 8080 → eighty");
  const lines = attention.getByRole("paragraph");
  await expect(lines.first()).toHaveText(/^deployment\/web crashes, because .*bob changed .*PORT/);
  await expect(lines.last()).toContainText("Failing since revision");
  await expect(attention.getByRole("list", { name: "Evidence" }).first()).toContainText("Proof");
  const undo = button(attention, /^Undo the suspect: .*bob changed configmap/);
  await expect.soft(undo, "a confirmed cause has the filled button").toContainClass("bg-solid");
  await pressByKeyboard(page, undo);

  const dialog = page.getByRole("dialog");
  await expect(dialog.getByRole("deletion")).toHaveText("eighty");
  await expect(dialog.getByRole("insertion")).toHaveText("8080");
  await expect(dialog).toContainText(/rutter undo -n release \d+/);
  await pressByKeyboard(page, button(dialog, "Undo"));
  await expect(page.getByText("Written as revision")).toBeVisible();
  await expect(dialog).toContainText("kubectl rollout restart -n release deployment/web");
  await pressByKeyboard(page, button(dialog, "Close"));
  expect(kubectl("-n release get configmap settings -o jsonpath={.data.PORT}")).toBe("8080");

  // The failed pod would wait for its back-off.
  await chooseInPalette(page, "deployment/web");
  await pressByKeyboard(page, button(page, "Restart"));
  await pressByKeyboard(page, button(dialog, "Restart"));
  await expect(dialog).toBeHidden();
  await chooseInPalette(page, "Overview");
  await expect(attention).toContainText("No object reports a problem");

  await open(page, "/objects/deployment/release/web");
  const failure = page.getByRole("link", { name: "Show the failure" });
  await expect(failure).toBeVisible();
  await failure.press("Enter");
  await expect(page.getByRole("group", { name: "Why" })).toContainText("data.PORT: 8080 → eighty");
});

test("a deleted namespace is restored by keyboard alone", async ({ page }) => {
  createNamespace("lost");
  apply("lost", configMap("settings", { PORT: "8080" }), deployment("web"));
  kubectl("-n lost create secret generic password --from-literal=key=value");
  kubectl("delete namespace lost --timeout=200s");

  await open(page, "/");
  await chooseInPalette(page, "Deleted");
  await pressByKeyboard(page, button(page, "Restore namespace/lost"));
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("deployment/web");
  await expect(dialog).toContainText("rutter restore -n lost namespace/lost");
  await pressByKeyboard(page, button(dialog, "Restore"));
  await expect(page.getByText("Written as revision")).toBeVisible();
  expect(kubectl("-n lost get secret password -o jsonpath={.data.key}")).toBe(btoa("value"));
  await expect(page.getByRole("listitem").filter({ hasText: "namespace/lost" })).toContainText(
    "Created again",
  );

  await chooseInPalette(page, "lost deployment/web", "deployment/web");
  await expect(page.getByText("1/1 ready")).toBeVisible();
});
