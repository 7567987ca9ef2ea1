// Draws tracks as a tree with bars, which zooms at the cursor.
import { useNavigate } from "@tanstack/react-router";
import clsx from "clsx";
import { scaleTime, type ScaleTime } from "d3-scale";
import { select } from "d3-selection";
import { zoom, zoomIdentity } from "d3-zoom";
import {
  ArrowLeft,
  ArrowRight,
  ChevronRight,
  Focus,
  Maximize,
  ZoomIn,
  ZoomOut,
} from "lucide-react";
import { createContext, memo, use, useEffect, useMemo, useRef, useState } from "react";
import type { MouseEvent, ReactNode } from "react";
import * as aria from "react-aria-components";
import { useMoment, type Change } from "../../api/history";
import { clock, count, tickLabel } from "../../model/format";
import { describeChange, groupOperations, type Operation } from "../../model/operations";
import { useScope } from "../../model/scope";
import { useWidth } from "../../model/size";
import { useTravel, type Period } from "../../model/travel";
import { IconButton } from "../../ui/controls";
import { HealthIcon, LEVEL_COLOURS } from "../../ui/health";
import { Avatar, Toolbar } from "../../ui/layout";
import { toObject } from "../../ui/links";
import { overlap, type Interval } from "./focus";
import type { Segment, Track } from "./tracks";

const ZOOM_MAX = 1_000;
const PIXELS_PER_TICK = 110;
const AVATAR_PIXELS = 22;
/** An avatar with the number of further operations beside it. */
const MARK_PIXELS = 48;
const MARK_LINES_MAX = 10;
const BAR_ICON_PIXELS = 26;
const BAR_CHARACTER_PIXELS = 6.8;
const LABELS = "w-52 shrink-0 @3xl:w-80";

type Scale = ScaleTime<number, number>;
/** Only the bars follow the scale, so that the tree is not built again for each step of a zoom. */
const ScaleContext = createContext<Scale>(scaleTime());

interface ChartProps {
  tracks: Track[];
  changes: Change[];
  period: Period;
  /** The last failure with its cause. */
  focus?: Interval;
  /** The start of the toolbar. */
  children: ReactNode;
}

export function Chart({ tracks, changes, period, focus, children }: ChartProps) {
  const [measure, width] = useWidth();
  // The first focus stays, because a click shows another moment, which may have another episode.
  const [view, setView] = useState<Interval | "period">();
  const { start, end } = (typeof view === "object" && overlap(view, period)) || period;
  const base = scaleTime([start, end], [0, width]);
  const { surface, transform, scaleBy, moveBy, reset } = useZoom(base, period);
  if (!view && focus) setView(transform === zoomIdentity ? focus : "period");
  const show = (wanted: Interval | "period") => {
    setView(wanted);
    reset();
  };

  const travel = useTravel();
  const scale = transform.rescaleX(base);
  const onClickCapture = (event: MouseEvent) => {
    const x = laneX(event.nativeEvent);
    if (x !== undefined) travel.to(+scale.invert(x));
  };

  return (
    <div className="@container flex min-h-0 flex-1 flex-col">
      <Toolbar>
        {children}
        <p className="ml-auto text-xs text-muted">
          <span className="@max-3xl:hidden">
            Ctrl and the wheel zoom. A click shows that moment.
          </span>
        </p>
        <div className="flex">
          <IconButton label="Earlier" icon={ArrowLeft} onPress={() => moveBy(width / 3)} />
          <IconButton label="Later" icon={ArrowRight} onPress={() => moveBy(-width / 3)} />
          <IconButton label="Zoom out" icon={ZoomOut} onPress={() => scaleBy(1 / 2)} />
          <IconButton label="Zoom in" icon={ZoomIn} onPress={() => scaleBy(2)} />
          {focus && (
            <IconButton label="Zoom to the failure" icon={Focus} onPress={() => show(focus)} />
          )}
          <IconButton
            label="Show the whole period"
            icon={Maximize}
            onPress={() => show("period")}
          />
        </div>
      </Toolbar>
      <div
        ref={surface}
        onClickCapture={onClickCapture}
        className="relative min-h-0 flex-1 overflow-x-clip overflow-y-auto"
      >
        <div className="relative min-h-full">
          <div className="sticky top-0 z-10 flex h-14 border-b bg-inset pr-4">
            <div className={`${LABELS} flex items-end border-r px-4 pb-2 text-xs text-muted`}>
              Changes by people
            </div>
            <div ref={measure} data-lane className="relative flex-1 overflow-clip">
              <Axis scale={scale} changes={changes} />
            </div>
          </div>
          <div aria-hidden className="pointer-events-none absolute inset-0 flex pr-4">
            <div className={`${LABELS} border-r`} />
            <Lines scale={scale} changes={changes} />
          </div>
          <ScaleContext value={scale}>
            <Tree tracks={tracks} />
          </ScaleContext>
        </div>
      </div>
    </div>
  );
}

/** The pointer's place in the lane that it is over. */
function laneX({ target, clientX }: globalThis.MouseEvent): number | undefined {
  const lane = (target as Element).closest("[data-lane]");
  return lane ? clientX - lane.getBoundingClientRect().left : undefined;
}

/** Zooms and moves the scale `base`, but not beyond the period. */
function useZoom(base: Scale, period: Interval) {
  const width = base.range()[1] ?? 0;
  const startX = base(period.start);
  const endX = base(period.end);
  const surface = useRef<HTMLDivElement>(null);
  const [transform, setTransform] = useState(zoomIdentity);
  const behaviour = useMemo(() => zoom<HTMLDivElement, unknown>(), []);
  const element = () => select(surface.current as HTMLDivElement);

  useEffect(() => {
    // d3 measures from the surface's edge, and the lanes begin after the labels.
    const left = surface.current?.querySelector<HTMLElement>("[data-lane]")?.offsetLeft ?? 0;
    const extent: [[number, number], [number, number]] = [
      [left, 0],
      [left + width, 0],
    ];
    behaviour
      .extent(extent)
      .scaleExtent([width / Math.max(endX - startX, 1), ZOOM_MAX])
      .translateExtent([
        [left + startX, 0],
        [left + endX, 0],
      ])
      .clickDistance(4)
      .wheelDelta((event) => -Math.sign(event.deltaY) * Math.min(Math.abs(event.deltaY) / 50, 0.5))
      .filter(
        (event) =>
          laneX(event) !== undefined &&
          (event.type === "wheel" ? event.ctrlKey || event.metaKey : !event.button),
      )
      .on("zoom", ({ transform: { k, x } }) =>
        setTransform(zoomIdentity.translate(x + left * (k - 1), 0).scale(k)),
      );
    element().call(behaviour).on("dblclick.zoom", null);
  }, [width, startX, endX]);

  return {
    surface,
    transform,
    scaleBy: (factor: number) => behaviour.scaleBy(element(), factor),
    moveBy: (pixels: number) => behaviour.translateBy(element(), pixels / transform.k, 0),
    reset: () => behaviour.transform(element(), zoomIdentity),
  };
}

function ticksOf(scale: Scale): Date[] {
  const width = scale.range()[1] ?? 0;
  const fits = (tick: Date) => scale(tick) < width - PIXELS_PER_TICK / 2;
  return scale
    .ticks(width / PIXELS_PER_TICK)
    .filter((tick) => tick.getMilliseconds() === 0 && fits(tick));
}

function Axis({ scale, changes }: { scale: Scale; changes: Change[] }) {
  // The names of a mark's authors have the width up to the next mark.
  const widthOf = (x: number, next?: { x: number }) => next && next.x - x - 1;
  return (
    <>
      {ticksOf(scale).map((tick, _index, ticks) => (
        <time
          key={+tick}
          className="absolute top-1.5 pl-1 text-[11px] text-muted"
          style={{ left: scale(tick) }}
        >
          {tickLabel(tick, ticks)}
        </time>
      ))}
      {marksOf(scale, changes).map(({ x, first, operations }, index, marks) => (
        <span
          key={first.revision}
          data-mark
          title={describe(operations)}
          className="absolute bottom-1.5 flex items-center gap-0.5 text-[10px] text-muted"
          style={{ left: x - AVATAR_PIXELS / 2 + 1, maxWidth: widthOf(x, marks[index + 1]) }}
        >
          <Avatar who={first.who} />
          {operations.length > 1 && `+${operations.length - 1}`}
          <span className="truncate">
            {[...new Set(operations.map(({ first }) => first.who))].join(", ")}
          </span>
        </span>
      ))}
    </>
  );
}

/** The visible operations, oldest first. Those that would cover each other share one mark. */
function marksOf(scale: Scale, changes: Change[]) {
  const width = scale.range()[1] ?? 0;
  const marks: { x: number; first: Change; operations: Operation[] }[] = [];
  for (const operation of groupOperations(changes).toReversed()) {
    const { first, last } = operation;
    // An operation that began before the left edge has its mark there.
    const x = Math.max(scale(Date.parse(first.time)), 0);
    if (scale(Date.parse(last.time)) < 0 || x > width) continue;

    const open = marks.at(-1);
    const pixels = open?.operations.length === 1 ? AVATAR_PIXELS : MARK_PIXELS;
    if (open && x - open.x < pixels) open.operations.push(operation);
    else marks.push({ x, first, operations: [operation] });
  }
  return marks;
}

function describe(operations: Operation[]): string {
  const changes = operations.flatMap((operation) => operation.changes.toReversed());
  const toLine = (change: Change) => `${clock(Date.parse(change.time))} ${describeChange(change)}`;
  const lines = changes.slice(0, MARK_LINES_MAX).map(toLine);
  const more = changes.length - lines.length;
  if (more > 0) lines.push(`and ${count(more, "more change")}`);
  return lines.join("\n");
}

function Lines({ scale, changes }: { scale: Scale; changes: Change[] }) {
  const { at, namespace } = useScope();
  const { data: moment } = useMoment(at, namespace);
  const line = (time: number, className: string, key = time) => (
    <div key={key} className={`absolute inset-y-0 ${className}`} style={{ left: scale(time) }} />
  );
  return (
    <div className="relative flex-1 overflow-clip">
      {ticksOf(scale).map((tick) => line(+tick, "w-px bg-line/60"))}
      {marksOf(scale, changes).map(({ first }) =>
        line(Date.parse(first.time), "w-px bg-accent/40", first.revision),
      )}
      {moment && line(moment.time, "z-5 w-0.5 bg-past")}
    </div>
  );
}

const Tree = memo(function Tree({ tracks }: { tracks: Track[] }) {
  const navigate = useNavigate();
  const [toggled, setToggled] = useState(new Set<string>());
  const flatten = (track: Track): Track[] => [track, ...track.children.flatMap(flatten)];
  const all = tracks.flatMap(flatten);
  const idsOf = (isChosen: (track: Track) => boolean) =>
    new Set(all.filter(isChosen).map(({ id }) => id));
  const expanded = idsOf(({ id, isOpen = false }) => isOpen !== toggled.has(id));

  const item = (track: Track, depth: number, owner = ""): ReactNode => {
    const { id, type, name, reference, children } = track;
    return (
      <aria.TreeItem
        key={id}
        id={id}
        textValue={`${type} ${name}`}
        hasChildItems={children.length > 0}
        className="relative flex h-8 items-center pr-4 hover:bg-muted/5"
        onAction={reference && (() => navigate(toObject(reference)))}
      >
        <aria.TreeItemContent>
          <div
            className={`${LABELS} flex items-center gap-1.5 pr-3`}
            style={{ paddingLeft: 8 + depth * 14 }}
          >
            <aria.Button
              slot="chevron"
              className={clsx(
                "grid size-6 shrink-0 place-items-center rounded text-muted hover:bg-hover",
                children.length === 0 && "invisible",
              )}
            >
              <ChevronRight className={expanded.has(id) ? "rotate-90" : ""} />
            </aria.Button>
            <span
              title={name}
              className={clsx(
                "flex-1 truncate",
                reference && "cursor-pointer hover:underline",
                depth === 0 && "font-medium",
              )}
            >
              {owner && name.startsWith(`${owner}-`) ? `…${name.slice(owner.length)}` : name}
            </span>
            <span className="text-[11px] text-muted @max-3xl:hidden">{type}</span>
          </div>
          <Lane track={track} />
        </aria.TreeItemContent>
        {expanded.has(id) && children.map((child) => item(child, depth + 1, depth > 0 ? name : ""))}
      </aria.TreeItem>
    );
  };
  return (
    <aria.Tree
      aria-label="Tracks"
      expandedKeys={expanded}
      onExpandedChange={(keys) =>
        setToggled(idsOf(({ id, isOpen = false }) => isOpen !== keys.has(id)))
      }
      className="py-1"
    >
      {tracks.map((track) => item(track, 0))}
    </aria.Tree>
  );
});

function Lane({ track: { segments, points } }: { track: Track }) {
  const scale = use(ScaleContext);
  // A press on a lane travels, so the row must not open its object.
  const stop = (event: MouseEvent) => event.stopPropagation();
  return (
    <div
      data-lane
      onPointerDown={stop}
      onClick={stop}
      className="relative h-full flex-1 cursor-crosshair overflow-clip"
    >
      {segments.map((segment, index) => (
        <Bar key={index} segment={segment} scale={scale} />
      ))}
      {points.map(({ time, text, isWarning }, index) => (
        <span
          key={index}
          title={`${clock(time)} ${text}`}
          className={clsx(
            "absolute top-0.5 -ml-0.75 size-1.5 rotate-45 ring-1 ring-surface",
            isWarning ? "z-1 bg-bad" : "bg-muted",
          )}
          style={{ left: scale(time) }}
        />
      ))}
    </div>
  );
}

function Bar({ segment, scale }: { segment: Segment; scale: Scale }) {
  const { start, end, level, text, isMark, crashed, earliest = 0 } = segment;
  const laneWidth = scale.range()[1] ?? 0;
  const left = Math.max(scale(start), -4);
  const right = end === undefined ? laneWidth : Math.min(scale(end), laneWidth + 4);
  if (right < 0 || left > laneWidth) return null;

  const width = Math.max(right - left, isMark ? BAR_ICON_PIXELS : 0);
  const x = crashed
    ? Math.max(left - width, scale(earliest), 0)
    : Math.min(left, laneWidth - width);
  const hasIcon = width >= BAR_ICON_PIXELS;
  const hasText = width > BAR_ICON_PIXELS + Math.min(text.length, 18) * BAR_CHARACTER_PIXELS;
  return (
    <div
      title={
        end === start
          ? `${text}, at ${clock(start)}`
          : `${text}, from ${clock(start)}${end === undefined ? "" : ` to ${clock(end)}`}`
      }
      className={clsx(
        "absolute top-1.5 flex h-5 items-center gap-1 overflow-clip rounded-sm text-[11px]",
        LEVEL_COLOURS[level],
        width < 6 ? "bg-current/70" : "tinted",
        hasIcon && "px-1.25",
        level !== "good" && "border-dashed!",
      )}
      style={{ left: x, width: Math.max(width - 1, 2) }}
    >
      {hasIcon && <HealthIcon level={level} className="size-3!" />}
      <span className={hasText ? "truncate" : "sr-only"}>{text}</span>
    </div>
  );
}
