// The bar under every page. A click shows a moment, and a drag compares two.
import { useQuery } from "@tanstack/react-query";
import { brushX, type D3BrushEvent } from "d3-brush";
import { scaleTime, type ScaleTime } from "d3-scale";
import { pointer, select } from "d3-selection";
import { ChevronLeft, ChevronRight } from "lucide-react";
import { useEffect, useEffectEvent, useRef, useState, type KeyboardEvent } from "react";
import * as aria from "react-aria-components";
import {
  PERIOD_PAGES_MAX,
  isAboutSame,
  readHistory,
  useMoment,
  usePeriodChanges,
} from "../api/history";
import { PRESENT } from "../api/queries";
import { useSession } from "../api/session";
import { SECOND, clock, dateAndClock } from "../model/format";
import { useScope, useSetParameters } from "../model/scope";
import { useShortcuts } from "../model/shortcuts";
import { useWidth } from "../model/size";
import { SPANS, useMayTravel, usePeriod, useTravel, type Period } from "../model/travel";
import { IconButton } from "../ui/controls";
import { Activity, BAR_HEIGHT, Cursor, Cut, Hint } from "./time-chart";

/** A shorter drag counts as a click. */
const DRAG_PIXELS_MIN = 4;
/** The arrow keys cross the bar in this many steps. */
const KEY_STEPS = 60;

export function TimeBar() {
  const { namespace } = useScope();
  const mayTravel = useMayTravel(namespace);
  return (
    <footer
      aria-label="Time bar"
      className="flex h-14 shrink-0 items-center gap-3 border-t bg-inset px-2"
    >
      {mayTravel && <Controls />}
      {mayTravel === false && (
        <p className="px-2 text-muted">
          To see the past here, ask for the role <code>edit</code>, which may read the history.
        </p>
      )}
    </footer>
  );
}

function Controls() {
  const { at, namespace, isStopped } = useScope();
  const { data: moment } = useMoment(at, namespace);
  const period = usePeriod();
  const travel = useTravel();
  const setParameters = useSetParameters();
  const [back, forward] = [() => travel.step("back"), () => travel.step("forward")];
  useShortcuts({ "[": back, "]": forward, n: travel.toNow });

  return (
    <>
      <div className="flex items-center">
        <IconButton label="Previous change" keys="[" icon={ChevronLeft} onPress={back} />
        <span className="flex w-17 items-center justify-center gap-1.5 font-medium tabular-nums">
          {!at && !isStopped && (
            <span className="size-1.5 rounded-full bg-accent ring-3 ring-accent/20" />
          )}
          {at ? (
            <span className="text-past">{moment && clock(moment.time)}</span>
          ) : isStopped ? (
            "End"
          ) : (
            "Live"
          )}
        </span>
        <IconButton
          label="Next change"
          keys="]"
          icon={ChevronRight}
          isDisabled={!at}
          onPress={forward}
        />
      </div>
      <Track period={period} shown={moment?.time} />
      <aria.ToggleButtonGroup
        aria-label="Length of the time bar"
        disallowEmptySelection
        selectedKeys={[period.span]}
        onSelectionChange={([span]) => setParameters({ span: String(span) })}
        className="flex max-sm:hidden"
      >
        {Object.keys(SPANS).map((span) => (
          <aria.ToggleButton
            key={span}
            id={span}
            className="h-6 rounded-md px-2 text-xs text-muted hover:text-text data-selected:bg-line
              data-selected:text-text"
          >
            {span}
          </aria.ToggleButton>
        ))}
      </aria.ToggleButtonGroup>
    </>
  );
}

/** The counts of each minute, and the changes by people. Before `cutAt`, some are missing. */
export function useActivity(namespace: string | undefined, { terms, start, end }: Period) {
  const question = { namespace, ...terms };
  const { data: changes, error } = usePeriodChanges({ ...question, by: "people" });
  const { data: minutes } = useQuery({
    queryKey: [PRESENT, "minutes", question],
    queryFn: ({ signal }) =>
      readHistory("timelines", question, { pagesMax: PERIOD_PAGES_MAX, signal }),
    placeholderData: (old, query) => (isAboutSame(query?.queryKey[2], question) ? old : undefined),
  });

  const oldestOf = (items: { time: string }[]) =>
    Math.min(end, ...items.map(({ time }) => Date.parse(time)));
  const cuts: number[] = [];
  if (changes?.isCut) cuts.push(oldestOf(changes.items));
  if (minutes?.next) cuts.push(oldestOf(minutes.items));
  if (error && !changes) cuts.push(end);
  const cutAt = cuts.length > 0 ? Math.max(start, ...cuts) : undefined;
  return { minutes: minutes?.items ?? [], changes: changes?.items ?? [], cutAt };
}

function Track({ period, shown }: { period: Period; shown: number | undefined }) {
  const { namespace, from } = useScope();
  const { marks } = useSession();
  const { data: earlier } = useMoment(from, namespace);
  const { minutes, changes, cutAt } = useActivity(namespace, period);
  const [ref, width] = useWidth();
  const [hovered, setHovered] = useState<number>();
  const scale = scaleTime([period.start, period.end], [0, width]).clamp(true);
  const keys = useKeys(period, shown);
  const position = Math.min(keys.position ?? shown ?? Infinity, period.end);

  return (
    <div
      ref={ref}
      role="slider"
      tabIndex={0}
      aria-label="Moment"
      aria-valuemin={Math.floor(period.start / SECOND)}
      aria-valuemax={Math.floor(period.end / SECOND)}
      aria-valuenow={Math.floor(position / SECOND)}
      aria-valuetext={position === period.end ? "Now" : dateAndClock(position)}
      {...keys.handlers}
      onPointerMove={({ clientX, currentTarget }) =>
        setHovered(clientX - currentTarget.getBoundingClientRect().left)
      }
      onPointerLeave={() => setHovered(undefined)}
      className="relative h-full min-w-0 flex-1 rounded-md select-none"
    >
      <svg aria-hidden width={width} height={BAR_HEIGHT} className="absolute overflow-visible">
        <Activity scale={scale} minutes={minutes} changes={changes} marks={marks} />
        <Cursor
          x={scale(position)}
          fromX={earlier && scale(earlier.time)}
          isPast={position !== period.end}
        />
        <Brush scale={scale} width={width} />
      </svg>
      {cutAt !== undefined && <Cut time={cutAt} x={scale(cutAt)} />}
      {hovered !== undefined && (
        <Hint x={hovered} scale={scale} minutes={minutes} changes={changes} marks={marks} />
      )}
    </div>
  );
}

/** The arrow keys move the cursor, and the page follows when the key is released. */
function useKeys({ start, end }: Period, shown: number | undefined) {
  const travel = useTravel();
  const [position, setPosition] = useState<number>();
  // Until the user does something else, the cursor stays where the keys have left it. The moment
  // that is found may be earlier.
  const release = () => setPosition(undefined);

  const step = Math.max((end - start) / KEY_STEPS, SECOND);
  const onKeyDown = (event: KeyboardEvent) => {
    const from = Math.min(position ?? shown ?? end, end);
    const targets = { ArrowLeft: from - step, ArrowRight: from + step, Home: start, End: end };
    const target = targets[event.key as keyof typeof targets] as number | undefined;
    if (target === undefined) return release();
    event.preventDefault();
    setPosition(target < end ? Math.max(target, start) : Infinity);
  };
  const onKeyUp = ({ key }: KeyboardEvent) => {
    if (/^(Arrow(Left|Right)|Home|End)$/.test(key)) travel.to(position ?? shown ?? Infinity);
  };
  return { position, handlers: { onKeyDown, onKeyUp, onBlur: release, onPointerDown: release } };
}

function Brush({ scale, width }: { scale: ScaleTime<number, number>; width: number }) {
  const group = useRef<SVGGElement>(null);
  const travel = useTravel();
  const onRelease = useEffectEvent((left: number, right: number) => {
    if (right - left < DRAG_PIXELS_MIN) travel.to(+scale.invert(right));
    else travel.compare(+scale.invert(left), +scale.invert(right));
  });

  useEffect(() => {
    const element = select(group.current as SVGGElement);
    const brush = brushX()
      .extent([
        [0, 0],
        [width, BAR_HEIGHT],
      ])
      .keyModifiers(false);
    brush.on("end", ({ selection, sourceEvent }: D3BrushEvent<unknown>) => {
      if (!sourceEvent) return;
      const [x] = pointer(sourceEvent.changedTouches?.[0] ?? sourceEvent, element.node());
      const [left, right] = (selection as [number, number] | null) ?? [x, x];
      brush.clear(element);
      onRelease(left, right);
    });
    element.call(brush);
  }, [width]);
  return <g ref={group} className="brush" />;
}
