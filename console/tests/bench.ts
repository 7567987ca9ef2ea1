// Measures a list of 10,000 pods: scrolling, travel to another moment, and an idle tab's cost.
import type { APIRequestContext, Page } from "@playwright/test";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, open, testInNewTab as test } from "./browser";
import { waitingPod } from "./manifests";
import { createNamespace, members, newestRevision, variable } from "./programs";

const PODS = 10_000;
const PODS_PER_TRANSACTION = 500;
const MOMENTS = 10;
const SCROLLED_FRAMES = 300;
const SCROLL_PIXELS_PER_FRAME = 64;
const IDLE_MS = 1_000 * Number(process.env.IDLE_SECONDS ?? 120);
const SETTLING_MS = 20_000;
const CLOCK_TICK_MS = 10;

test("a list of 10,000 pods is measured", async ({ page, request }) => {
  createNamespace("large");
  const name = (index: number) => `pod-${String(index).padStart(5, "0")}`;
  for (let first = 0; first < PODS; first += PODS_PER_TRANSACTION) {
    await createPods(
      request,
      Array.from({ length: PODS_PER_TRANSACTION }, (_, index) => name(first + index)),
    );
  }
  // Each moment has another first row.
  const moments = new Map<string, string>();
  for (let index = MOMENTS; index > 0; index--) {
    await createPods(request, [`a-${name(index)}`]);
    moments.set(newestRevision(), `a-${name(index)}`);
  }

  await open(page, "/kinds/pods?ns=large");
  await untilComplete(page);
  const readCpuMs = await cpuClock(page);
  const beforeScrolling = await readCpuMs();
  report("time between frames while scrolling", await scroll(page));
  const perFrame = ((await readCpuMs()) - beforeScrolling) / SCROLLED_FRAMES;
  console.log(`#   CPU time of the page's thread for each frame: ${perFrame.toFixed(1)} ms`);
  const delays = [];
  for (const [revision, firstRow] of moments) {
    delays.push(await travel(page, revision, firstRow));
    await untilComplete(page);
  }
  report("time until another moment appears (goal: 300 ms)", delays);

  await page.goto("about:blank");
  await sleep(SETTLING_MS);
  const without = await measureMembers();
  for (const address of ["/kinds/pods?ns=large", "/"]) {
    await open(page, address);
    await sleep(SETTLING_MS);
    const added = (await measureMembers()).map((percent, index) =>
      (percent - (without[index] ?? 0)).toFixed(2),
    );
    console.log(`#   an idle tab at ${address} adds ${added.join(", ")} % of a core (goal: 1 %)`);
  }
  console.log(
    `#   without a tab the members use ${without.map((one) => one.toFixed(2)).join(", ")} %`,
  );
});

async function createPods(request: APIRequestContext, names: string[]) {
  const path = "../apis/history.rutter.dev/v1/namespaces/large/transactions";
  const spec = { apply: names.map(waitingPod) };
  const data = { apiVersion: "history.rutter.dev/v1", kind: "Transaction", spec };
  await expect(
    await request.post(new URL(path, variable("CONSOLE_URL")).href, { data, timeout: 0 }),
  ).toBeOK();
}

async function untilComplete(page: Page) {
  await expect(page.getByRole("grid")).toHaveAttribute("aria-busy", "false");
}

/** The CPU time of the page's main thread, which other programs on the machine hardly change. */
async function cpuClock(page: Page) {
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Performance.enable", { timeDomain: "threadTicks" });
  return async () => {
    const { metrics } = await devtools.send("Performance.getMetrics");
    return 1_000 * (metrics.find(({ name }) => name === "TaskDuration")?.value ?? NaN);
  };
}

function scroll(page: Page): Promise<number[]> {
  return page.getByRole("grid").evaluate(
    async (grid, { frames, pixels }) => {
      const times: number[] = [];
      while (times.length <= frames) {
        times.push(await new Promise(requestAnimationFrame));
        grid.scrollTop += pixels;
      }
      grid.scrollTop = 0;
      return times.slice(1).map((time, index) => time - (times[index] ?? 0));
    },
    { frames: SCROLLED_FRAMES, pixels: SCROLL_PIXELS_PER_FRAME },
  );
}

/** Returns the time from the change of the address to the frame that shows the moment. */
function travel(page: Page, revision: string, firstRow: string): Promise<number> {
  return page.evaluate(
    async ({ revision, firstRow }) => {
      const start = performance.now();
      location.hash = `/kinds/pods?ns=large&at=${revision}`;
      while (document.querySelector("#row-0 > div")?.textContent !== firstRow) {
        await new Promise(requestAnimationFrame);
      }
      return performance.now() - start;
    },
    { revision, firstRow },
  );
}

/** Returns the share of a core that each member uses, in percent. */
async function measureMembers(): Promise<number[]> {
  const pids = members().map(({ pid }) => pid);
  const usedMs = (pid: number | null) => {
    const [user, system] = readFileSync(`/proc/${pid}/stat`, "utf8").split(" ").slice(13, 15);
    return (Number(user) + Number(system)) * CLOCK_TICK_MS;
  };
  const before = pids.map(usedMs);
  await sleep(IDLE_MS);
  return pids.map((pid, index) => (100 * (usedMs(pid) - (before[index] ?? 0))) / IDLE_MS);
}

function report(subject: string, milliseconds: number[]) {
  const sorted = milliseconds.toSorted((a, b) => a - b);
  const at = (share: number) => `${sorted[Math.floor((sorted.length - 1) * share)]?.toFixed(1)} ms`;
  console.log(`#   ${subject}: median ${at(0.5)}, 95 % ${at(0.95)}, longest ${at(1)}`);
}
