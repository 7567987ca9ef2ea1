// The tab Logs: follows the output of a pod or of a workload's pods, merged by time.
import { ScrollText, SearchX } from "lucide-react";
import { memo, useLayoutEffect, useRef, useState } from "react";
import { hasCode } from "../../api/client";
import { podSelector } from "../../api/objects";
import { KEPT_LINES, useOutputs, type Source } from "../../api/output";
import { clock, count, dateAndClock } from "../../model/format";
import { commandLine, flag } from "../../model/shell";
import { searchLines, type Line } from "../../model/output";
import { CopyButton } from "../../ui/command";
import { FilterField, Switch } from "../../ui/inputs";
import { Toolbar } from "../../ui/layout";
import { Notice, Pending } from "../../ui/notices";
import { ALL, useContainerChoice } from "./container-choice";
import type { Subject } from "./object";

const SOURCES_MAX = 20;
const SHOWN_LINES_MAX = 1_000;

export default function Logs({ object }: Subject) {
  const { targets, choice, controls, notice } = useContainerChoice(object, { offersAll: true });
  const [previous, setPrevious] = useState(false);
  const [hasTimes, setTimes] = useState(true);
  const [search, setSearch] = useState("");
  if (!targets) return notice;

  const line = commandLine(
    "kubectl logs",
    object.metadata.namespace,
    ...(choice.pod === ALL ? [flag("-l"), podSelector(object), flag("--prefix")] : [choice.pod]),
    ...(choice.container === ALL ? [flag("--all-containers")] : [flag("-c"), choice.container]),
    hasTimes && flag("--timestamps"),
    previous ? flag("-p") : flag("-f"),
  );
  const sources = targets.slice(0, SOURCES_MAX).map((target) => ({ ...target, previous }));
  return (
    <>
      <Toolbar>
        {controls}
        <FilterField label="Search the output" value={search} onChange={setSearch} />
        <Switch isSelected={hasTimes} onChange={setTimes}>
          Times
        </Switch>
        <Switch isSelected={previous} onChange={setPrevious}>
          Previous run
        </Switch>
        {targets.length > SOURCES_MAX && (
          <span className="text-muted">
            {SOURCES_MAX} of {count(targets.length, "container")}
          </span>
        )}
        <span className="ml-auto flex @max-xl:hidden">
          <CopyButton label={`Copy: ${line}`} text={line} />
        </span>
      </Toolbar>
      <Output key={JSON.stringify([choice, previous])} {...{ sources, search, hasTimes }} />
    </>
  );
}

interface Display {
  search: string;
  hasTimes: boolean;
}

function Output({ sources, ...display }: Display & { sources: Source[] }) {
  const outputs = useOutputs(sources);
  const all = outputs.flatMap(({ lines }) => lines);
  const found = searchLines(all, display.search);
  const errors = outputs.flatMap(({ error }) => error ?? []);
  // The answer is 400 for a container that has not run.
  const failure = errors.find((error) => !hasCode(error, 400));
  const scroller = useRef<HTMLDivElement>(null);
  const isAtEnd = useRef(true);
  useLayoutEffect(() => {
    if (isAtEnd.current) scroller.current?.scrollTo(0, scroller.current.scrollHeight);
  });

  if (all.length === 0) {
    if (failure || outputs.length === 0) return <Pending error={failure} />;
    return (
      <Notice icon={ScrollText} title="No output yet">
        It appears here as soon as a container writes.{" "}
        <code className="mt-2 block">{errors[0]?.message}</code>
      </Notice>
    );
  }
  if (found.length === 0) {
    return (
      <Notice icon={SearchX} title="No line matches the search">
        The search covers the last {count(all.length, "line")}
        {all.some(({ omitted }) => omitted > 0) && ", without the ends of very long ones"}. Clear it
        with Esc.
      </Notice>
    );
  }

  const differing = (["pod", "container"] as const).filter((part) =>
    sources.some((source) => source[part] !== sources[0]?.[part]),
  );
  return (
    <div
      ref={scroller}
      role="log"
      aria-label="Output"
      tabIndex={0}
      onScroll={({ currentTarget: { scrollTop, clientHeight, scrollHeight } }) => {
        isAtEnd.current = scrollHeight - scrollTop - clientHeight < 8;
      }}
      className="min-h-0 flex-1 overflow-y-auto bg-inset px-4 py-3"
    >
      {outputs.some(({ lines }) => lines.length === KEPT_LINES) && (
        <p className="text-muted">
          Only the last {count(KEPT_LINES, "line")} of a container are read.{" "}
          <code>kubectl logs</code> prints the earlier ones.
        </p>
      )}
      {found.length > SHOWN_LINES_MAX && (
        <p className="text-muted">Earlier lines are left out. Search, or choose one container.</p>
      )}
      {found.slice(-SHOWN_LINES_MAX).map((line) => (
        <LineView
          key={line.id}
          line={line}
          origin={differing.map((part) => line[part]).join("/")}
          {...display}
        />
      ))}
      {failure && <p className="text-muted">Some output is missing: {failure.message}</p>}
    </div>
  );
}

const LineView = memo(function LineView(props: Display & { line: Line; origin: string }) {
  const { line, origin, search, hasTimes } = props;
  const start = line.text.toLowerCase().indexOf(search.toLowerCase());
  const end = start + search.length;
  return (
    <pre className="wrap-anywhere whitespace-pre-wrap">
      {hasTimes && (
        <time title={dateAndClock(line.time)} className="text-muted">
          {clock(line.time)}{" "}
        </time>
      )}
      {origin && <span className="text-accent">{origin} </span>}
      {line.text.slice(0, start)}
      {search && <mark className="bg-accent/25 text-text">{line.text.slice(start, end)}</mark>}
      {line.text.slice(end) || (line.omitted === 0 && "\n")}
      {line.omitted > 0 && (
        <span className="font-sans text-muted">
          … and {count(line.omitted, "more character")}, which <code>kubectl logs</code> prints
        </span>
      )}
    </pre>
  );
});
