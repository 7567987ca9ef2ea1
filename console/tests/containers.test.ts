// The Timeline, Logs and Shell of a container that crashes when the test tells it to.
import { realpathSync } from "node:fs";
import { button, expect, open, test, testInNewTab } from "./browser";
import { IMAGE, deployment } from "./manifests";
import { apply, createNamespace, kubectl } from "./programs";

/** Run N lasts until the file `/work/end-N` exists, and exits with N + 2. It ignores SIGTERM. */
const SCRIPT = `
  run=1; while [ -e /work/end-$run ]; do run=$((run + 1)); done
  echo "this is run $run"
  until [ -e /work/end-$run ]; do sleep 0.3; done
  exit $((run + 2))`;

function start(namespace: string) {
  const programs = ["sh", "sleep"];
  const volumes = [
    ...programs.map((name) => ({ name, hostPath: { path: realpathSync(`/bin/${name}`) } })),
    { name: "work", emptyDir: {} },
  ];
  const volumeMounts = [
    ...programs.map((name) => ({ name, mountPath: `/bin/${name}`, readOnly: true })),
    { name: "work", mountPath: "/work" },
  ];
  const containers = [{ name: "app", image: IMAGE, command: ["sh", "-c", SCRIPT], volumeMounts }];
  createNamespace(namespace);
  apply(namespace, deployment("web", { containers, volumes, terminationGracePeriodSeconds: 1 }));
  kubectl(`-n ${namespace} rollout status deployment/web --timeout=200s`);
}

function run(namespace: string, script: string): string {
  return kubectl(`-n ${namespace} exec deployment/web -- sh -c`, script);
}

/** Ends a run, and waits for the next one. */
async function crash(namespace: string, number: number) {
  run(namespace, `(sleep 1; : >/work/end-${number}) >/dev/null 2>&1 &`);
  const status = "{.items[0].status.containerStatuses[0]['restartCount','ready']}";
  await expect
    .poll(() => kubectl(`-n ${namespace} get pods -o jsonpath=${status}`))
    .toBe(`${number} true`);
}

test("the timeline has each crash, and a shutdown is none", async ({ page }) => {
  start("crash");
  await crash("crash", 1);
  await open(page, "/timeline?ns=crash");
  const row = (name: string | RegExp) => page.getByRole("row", { name });
  const pod = row(/^Pod web-/);
  await expect(pod.getByTitle(/^Container app .*Error \(3\), at/)).toContainClass("text-bad");
  await expect(row("Last failure")).toContainText("Error (3)");
  await crash("crash", 2);
  await expect(row("Last failure")).toContainText("Error (4)");

  kubectl("-n crash --as bob scale deployment/web --replicas=0");
  await expect.poll(() => kubectl("-n crash get pods -o name")).toBe("");
  await button(page, "Show the whole period").click();
  await pod.getByRole("button").click();
  const container = row("Container app");
  await expect(container.getByTitle(/^Stopped \(137\)/)).toContainClass("text-muted");
  await expect(container.getByTitle(/^Container app/)).toHaveText([/\(3\)/, /\(4\)/]);
  await expect(page.getByTitle(/Error \(137\)/)).toHaveCount(0);
  await test.step("no crash is drawn before its pod", async () => {
    const leftEdge = (title: RegExp) =>
      pod
        .getByTitle(title)
        .evaluateAll((bars) => Math.min(...bars.map((bar) => bar.getBoundingClientRect().left)));
    const gap = async () =>
      (await leftEdge(/^Container app .*, at /)) - (await leftEdge(/, from /));
    await expect.poll(gap).toBeGreaterThan(-1);
  });
  const mark = page.getByTitle(/bob changed deployment\/web: spec.replicas: 1 → 0/);
  await expect(mark).toContainText("bob");

  await test.step("a Job, a CronJob and a deleted Deployment can be chosen", async () => {
    kubectl(`-n crash create cronjob nightly --image=${IMAGE} --schedule=@yearly`);
    const template = {
      spec: { restartPolicy: "Never", containers: [{ name: "a", image: IMAGE }] },
    };
    const spec = { suspend: true, template };
    apply("crash", { apiVersion: "batch/v1", kind: "Job", metadata: { name: "once" }, spec });
    kubectl("-n crash delete deployment web");
    for (const [option, track] of Object.entries({
      "job/once": "Job once",
      "cronjob/nightly": "CronJob nightly",
      "deployment/web (deleted)": "Deployment web",
    })) {
      await expect(async () => {
        await page.keyboard.press("Escape");
        await button(page, /^Workload /).click();
        await page.getByRole("option", { name: option, exact: true }).click({ timeout: 5_000 });
      }).toPass();
      await expect(row(track)).toBeVisible();
    }
  });
});

testInNewTab("Logs follows a restart without a pause, and marks a cut line", async ({ page }) => {
  start("follow");
  // No pause of the console ends, so only the change of the pod can open the log again.
  await page.addInitScript(() => {
    const original = window.setTimeout;
    const withoutPauses = (run: TimerHandler, ms = 0, ...rest: unknown[]) =>
      ms >= 5_000 ? 0 : original(run, ms, ...rest);
    Object.assign(window, { setTimeout: withoutPauses });
  });
  await open(page, "/objects/deployment/follow/web?tab=logs");
  const log = page.getByRole("log", { name: "Output" });
  await expect(log).toContainText("this is run 1");
  run("follow", "printf '%040000d\\n' 7 >/proc/1/fd/1");
  const line = log.locator("pre", { hasText: "0000" });
  await expect(line).toContainText("more characters");
  const [, shown = "", rest = ""] = /(0{9,})… and ([\d,]+) more/.exec(await line.innerText()) ?? [];
  expect(shown.length + Number(rest.replace(",", ""))).toBe(40_000);

  await crash("follow", 1);
  await expect(log).toContainText(/this is run 1.*this is run 2/s);
  kubectl("delete namespace follow --wait=false");
});

test("a shell outlasts another tab, and its jobs end with it", async ({ page }) => {
  start("shell");
  const screen = page.locator(".xterm-rows");
  const connect = async (command: string) => {
    await page.getByRole("textbox", { name: "Command" }).fill(command);
    await button(page, "Connect").click();
  };
  await open(page, "/objects/deployment/shell/web?tab=shell");
  await connect('sh -c "echo a b');
  await expect(page.getByRole("alert")).toHaveText("A quotation mark is not closed.");
  await connect(`sh -c "echo a b 'c  d'"`);
  await expect(screen).toContainText(/a b c\s\sd/);

  await connect("sh");
  await expect(screen).toContainText(/[#$]/);
  await page.keyboard.type("KEPT=41; sleep 900 & echo $$ $! >/work/pids; echo $((KEPT - 1))\n");
  await expect(screen).toContainText("40");
  await page.getByRole("tab", { name: "Logs" }).click();
  await expect(page.getByRole("log")).toBeVisible();
  await expect(screen).toBeHidden();
  await page.getByRole("tab", { name: "Shell" }).click();
  await page.locator(".xterm-screen").click();
  await page.keyboard.type("echo $((KEPT + 1))\n");
  await expect(screen).toContainText("42");

  // A process that has ended and is not reaped yet has no program.
  const living = "read pids </work/pids; for p in $pids; do [ -e /proc/$p/exe ] && echo x; done; :";
  expect(run("shell", living)).toBe("x\nx\n");
  await open(page, "/kinds/pods?ns=shell");
  await expect.poll(() => run("shell", living)).toBe("");
  kubectl("delete namespace shell --wait=false");
});
