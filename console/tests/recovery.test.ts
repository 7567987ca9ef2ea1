// The page continues by itself after the leader has died.
import { expect, open, signIn, testInNewTab as test, visit } from "./browser";
import { kubectl, members, variable } from "./programs";

test("pages recover by themselves after the leader is killed", async ({ page, context }) => {
  const leader = members().find(({ role }) => role === "leader");
  if (!leader?.pid) throw new Error("the cluster has no leader");
  await signIn(page, "operator", "edit", leader.api);
  await visit(page, "/kinds/configmaps");
  const lent = await context.newPage();
  await open(lent, "/kinds/configmaps?ns=shop");
  for (const tab of [page, lent]) {
    await expect(tab.getByRole("gridcell", { name: "settings" })).toBeVisible();
  }

  // `rutter up` would start the member again before the page has shown anything.
  const supervisor = Number(variable("UP_PID"));
  process.kill(supervisor, "SIGSTOP");
  try {
    process.kill(leader.pid, "SIGKILL");
    await expect(page.getByRole("alert")).toContainText("open the console of another member");
    await expect(page.getByRole("gridcell", { name: "settings" })).toBeVisible();
    // The palette has not been loaded yet.
    await page.keyboard.press("Control+k");
  } finally {
    process.kill(supervisor, "SIGCONT");
  }

  await expect(page.getByRole("dialog", { name: "Search" })).toBeVisible();
  await page.keyboard.press("Escape");
  await expect(() => {
    kubectl("-n shop label --overwrite configmap settings leader=new");
  }).toPass();
  kubectl("-n shop create configmap afterwards");
  for (const tab of [page, lent]) {
    await expect(tab.getByRole("gridcell", { name: "afterwards" })).toBeVisible();
    await expect(tab.getByRole("region", { name: "Connection" })).toBeHidden();
  }
});
