// Chooses the part of the period on which the timeline opens.
import type { Explanation } from "../../api/why";
import { blamedSuspects } from "../../model/explanation";
import { MINUTE, SECOND } from "../../model/format";

/** The beginning of a failure tells the most, so no more than this of a long one is shown. */
const FAILURE_MS_MAX = 2 * MINUTE;
const MARGIN_MS_MIN = 20 * SECOND;

export interface Interval {
  start: number;
  end: number;
}

/** From the blamed changes into the failure. Nothing if the failure began outside the period. */
export function focusOf(
  failure: { start: number; end?: number } | undefined,
  answer: Explanation | undefined,
  period: Interval,
): Interval | undefined {
  if (!failure || failure.start < period.start || failure.start > period.end) return undefined;

  const causes = answer ? blamedSuspects(answer).map(({ time }) => time) : [];
  const start = Math.min(failure.start, ...causes.filter((time) => time >= period.start));
  const end = Math.min(failure.end ?? Infinity, failure.start + FAILURE_MS_MAX);
  const margin = Math.max((end - start) / 10, MARGIN_MS_MIN);
  return { start: start - margin, end: end + margin };
}

/** The common part of two intervals, if they have one. */
export function overlap(first: Interval, second: Interval): Interval | undefined {
  const start = Math.max(first.start, second.start);
  const end = Math.min(first.end, second.end);
  return start < end ? { start, end } : undefined;
}
