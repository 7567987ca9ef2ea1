// Draws the time bar: changes a minute, ticks for warnings, dots for people, and a run's faults.
import type { ScaleTime } from "d3-scale";
import type { Change, Minute } from "../api/history";
import type { Mark } from "../api/session";
import { MINUTE, clock, count, tickLabel } from "../model/format";
import { describeChange } from "../model/operations";
import { HealthIcon } from "../ui/health";

export const BAR_HEIGHT = 55;
const BASELINE = 36;
const COLUMN_HEIGHT_MAX = 20;
const COLUMN_PITCH = 5;
const DOT_Y = 9;
const PIXELS_PER_TICK = 120;
/** The hint names what is this close to the pointer. */
const NEAR_PIXELS = 5;

interface ChartProps {
  scale: ScaleTime<number, number>;
  minutes: Minute[];
  changes: Change[];
  marks: Mark[];
}

export function Activity({ scale, minutes, changes, marks }: ChartProps) {
  const width = scale.range()[1] ?? 0;
  const x = (time: string) => scale(Date.parse(time));
  const columns = toColumns(scale, minutes);
  const most = Math.max(1, ...columns.map((column) => column.changes));
  const bars = columns.map(({ changes }, index) => {
    const height = 1 + Math.round(Math.sqrt(changes / most) * COLUMN_HEIGHT_MAX);
    return `M${index * COLUMN_PITCH} ${BASELINE}h3v${-height}h-3z`;
  });
  const warnings = columns.map(({ hasWarning }, index) =>
    hasWarning ? `M${index * COLUMN_PITCH} ${BASELINE}h3v-7h-3z` : "",
  );
  const dots = new Set(changes.map(({ time }) => Math.round(x(time) / 4) * 4));
  const ticks = scale.ticks(width / PIXELS_PER_TICK);

  return (
    <>
      <path d={bars.join("")} className="fill-muted/35" />
      <path d={warnings.join("")} className="fill-bad" />
      {ticks
        .filter((tick) => scale(tick) > 20 && scale(tick) < width - 20)
        .map((tick) => (
          <text
            key={+tick}
            x={scale(tick)}
            y={51}
            textAnchor="middle"
            className="fill-muted text-[10px] tabular-nums"
          >
            {tickLabel(tick, ticks)}
          </text>
        ))}
      {[...dots].map((dot) => (
        <circle key={dot} cx={dot} cy={DOT_Y} r={3} className="fill-accent stroke-inset" />
      ))}
      {marks.map(({ type, time, endTime }, index) =>
        type === "fault" ? (
          <rect
            key={index}
            x={x(time)}
            y={1}
            width={Math.max(x(endTime ?? time) - x(time), 2)}
            height={3}
            rx={1}
            className="fill-warn"
          />
        ) : (
          <path
            key={index}
            d={`M${x(time) + 1} 2v${BASELINE - 2}h-2V13l-9-5.5z`}
            className="fill-bad"
          />
        ),
      )}
    </>
  );
}

/** A column shows the busiest of the minutes that it covers. */
function toColumns(scale: ChartProps["scale"], minutes: Minute[]) {
  const length = Math.ceil((scale.range()[1] ?? 0) / COLUMN_PITCH);
  const columns = Array.from({ length }, () => ({ changes: 0, hasWarning: false }));
  for (const { time, clients, components, warnings } of minutes) {
    const start = Date.parse(time);
    const first = Math.round(scale(start) / COLUMN_PITCH);
    const end = Math.max(Math.round(scale(start + MINUTE) / COLUMN_PITCH), first + 1);
    for (const column of columns.slice(first, end)) {
      column.changes = Math.max(column.changes, clients + components);
    }
    const middle = columns[Math.floor((first + end - 1) / 2)];
    if (middle && warnings > 0) middle.hasWarning = true;
  }
  return columns;
}

export function Cursor({ x, fromX, isPast }: { x: number; fromX?: number; isPast: boolean }) {
  const handle = (at: number) => <rect x={at - 1} y={3} width={2} height={BASELINE + 1} rx={1} />;
  return (
    <g className={isPast || fromX !== undefined ? "fill-past" : "fill-accent"}>
      {fromX !== undefined && (
        <>
          <rect
            x={Math.min(fromX, x)}
            y={3}
            width={Math.abs(x - fromX)}
            height={BASELINE + 1}
            opacity={0.16}
          />
          {handle(fromX)}
        </>
      )}
      {handle(x)}
    </g>
  );
}

/** Marks the start of the bar, whose changes were not all read. */
export function Cut({ time, x }: { time: number; x: number }) {
  return (
    <div
      className="pointer-events-none absolute top-0.5 left-0 h-9 border-r border-dashed border-muted
        text-[10px]/3.5 whitespace-nowrap text-muted"
      style={{ width: x }}
    >
      <span className="block w-max rounded bg-inset pr-1">
        Changes before {clock(time)} are not all shown
      </span>
    </div>
  );
}

/** Says what happened at the pointer. */
export function Hint({ x, scale, minutes, changes, marks }: ChartProps & { x: number }) {
  const time = +scale.invert(x);
  const isNear = (start: string, end: string | null = start) =>
    scale(Date.parse(start)) - NEAR_PIXELS < x && x < scale(Date.parse(end ?? start)) + NEAR_PIXELS;
  const minute = minutes.find((one) => Date.parse(one.time) === time - (time % MINUTE));
  const { clients = 0, components = 0, warnings = 0 } = minute ?? {};
  const nearMarks = marks.filter((mark) => isNear(mark.time, mark.endTime));
  const near = changes.filter((change) => isNear(change.time));
  const share = x / (scale.range()[1] ?? 1);

  return (
    <div
      aria-hidden
      className="pointer-events-none absolute inset-y-0 z-30 w-px bg-muted"
      style={{ left: x }}
    >
      <div
        className="overlay absolute bottom-full mb-1.5 w-max max-w-96 space-y-0.5
          px-2.5 py-2 text-xs"
        style={{ translate: `${-share * 100}%` }}
      >
        <p className="tabular-nums">
          <span className="mr-2 font-medium">{clock(time)}</span>
          <span className="text-muted">
            {count(clients + components, "change")}
            {warnings > 0 && ` and ${count(warnings, "warning")}`} in this minute
          </span>
        </p>
        {nearMarks.slice(0, 4).map((mark, index) => (
          <p key={index} className="flex items-center gap-1.5">
            <HealthIcon level={mark.type === "fault" ? "warn" : "bad"} />
            <span className="truncate">
              {mark.name}: {mark.text}
            </span>
          </p>
        ))}
        {nearMarks.length > 4 && <p className="text-muted">and {nearMarks.length - 4} more</p>}
        {near.slice(0, 3).map((change) => (
          <p key={change.revision} className="truncate">
            {describeChange(change)}
          </p>
        ))}
        {near.length > 3 && <p className="text-muted">and {near.length - 3} more</p>}
        <p className="text-muted">Click to see this moment, or drag to compare two</p>
      </div>
    </div>
  );
}
