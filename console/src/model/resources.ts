// Amounts of CPU and memory (upstream: resource.Quantity).
import type { PodSpec, Quantities } from "../api/objects";

export type Measure = "cpu" | "memory";

export const MEASURES: { measure: Measure; title: string }[] = [
  { measure: "cpu", title: "CPU" },
  { measure: "memory", title: "Memory" },
];

/** The power of 1000 or 1024 for each suffix. */
const POWERS: Record<string, number> = {
  n: -3,
  u: -2,
  m: -1,
  k: 1,
  K: 1,
  M: 2,
  G: 3,
  T: 4,
  P: 5,
  E: 6,
};

/** Returns cores or bytes. */
export function parseQuantity(text = "0"): number {
  const [, prefix = "", binary] = /([a-zA-Z])(i?)$/.exec(text) ?? [];
  return parseFloat(text) * (binary ? 1024 : 1000) ** (POWERS[prefix] ?? 0);
}

export function total(measure: Measure, parts: (Quantities | undefined)[]): number {
  return parts.reduce((sum, part) => sum + parseQuantity(part?.[measure]), 0);
}

/** Such as `250m` or `64Mi`. */
export function amountText(measure: Measure, amount: number): string {
  if (measure === "cpu") return `${Math.round(amount * 1000)}m`;
  const mebibytes = amount / 2 ** 20;
  if (mebibytes >= 1024) return `${+(mebibytes / 1024).toFixed(1)}Gi`;
  return `${+mebibytes.toFixed(mebibytes < 10 ? 1 : 0)}Mi`;
}

/** The requests and limits of the containers and sidecars. */
export function resourcesOf({ containers = [], initContainers = [] }: PodSpec = {}) {
  const sidecars = initContainers.filter(({ restartPolicy }) => restartPolicy === "Always");
  return [...containers, ...sidecars].map(({ resources = {} }) => resources);
}
