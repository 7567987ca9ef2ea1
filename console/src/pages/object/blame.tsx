// The tab YAML, with the change that gave each field its value.
import { yamlLanguage } from "@codemirror/lang-yaml";
import { classHighlighter, highlightCode } from "@lezer/highlight";
import { keepPreviousData } from "@tanstack/react-query";
import { Link } from "@tanstack/react-router";
import clsx from "clsx";
import { useMemo, useState, type ReactNode } from "react";
import { useHistory, type Blame, type Origin } from "../../api/history";
import { objectName } from "../../api/objects";
import { useYaml } from "../../api/yaml";
import { asOf, commandLine, flag } from "../../model/shell";
import { programOf } from "../../model/operations";
import { useScope } from "../../model/scope";
import { useMayTravel } from "../../model/travel";
import { CopyButton } from "../../ui/command";
import { Switch } from "../../ui/inputs";
import { Ago, Scroller, Toolbar } from "../../ui/layout";
import { Pending } from "../../ui/notices";
import type { Subject } from "./object";

/** Consecutive lines with the same origin. */
interface Block {
  origin?: Origin;
  lines: ReactNode[][];
}

export default function Yaml({ reference, object }: Subject) {
  const { namespace } = reference;
  const { at } = useScope();
  const [withStatus, setWithStatus] = useState(false);
  const mayTravel = useMayTravel(namespace);
  const name = objectName(reference);
  const { data, error } = useHistory(
    "blames",
    { namespace, object: name, until: at, all: withStatus },
    mayTravel === true,
  );
  // Without the right to the past, or for too large an object, there is the plain YAML.
  const isPlain = mayTravel === false || error !== null;
  const plain = useYaml(
    isPlain ? object : undefined,
    { withStatus, masked: true },
    keepPreviousData,
  );
  const blame = useMemo(() => {
    if (!isPlain) return data?.[0];
    const lines = plain.data?.replace(/\n$/, "").split("\n");
    return lines && { lines: lines.map((text) => ({ text })), origins: [] };
  }, [isPlain, data, plain.data]);
  const blocks = useMemo(() => blame && toBlocks(blame), [blame]);
  const command = isPlain
    ? asOf(at, commandLine("kubectl get", namespace, name, flag("-o"), "yaml"))
    : commandLine(
        "rutter blame",
        namespace,
        name,
        at && flag("--at"),
        at,
        withStatus && flag("--all"),
      );

  return (
    <>
      <Toolbar>
        <code className="min-w-0 flex-1 truncate text-muted">{command}</code>
        <Switch isSelected={withStatus} onChange={setWithStatus}>
          Status
        </Switch>
        <CopyButton label="Copy the YAML" text={`${textOf(blame?.lines ?? [])}\n`} />
      </Toolbar>
      <Scroller label="YAML">
        {!blocks && <Pending error={plain.error} />}
        {blocks?.map(({ origin, lines }, index) => (
          <div key={index} className={clsx("flex border-b border-line/60", isPlain && "py-2")}>
            {!isPlain && <Gutter origin={origin} isNewest={origin === blame?.origins[0]} />}
            <pre className="min-w-0 flex-1 px-4 py-0.5 wrap-anywhere whitespace-pre-wrap">
              {lines.map((line, number) => (
                <div key={number} className="min-h-5">
                  {line}
                </div>
              ))}
            </pre>
          </div>
        ))}
      </Scroller>
    </>
  );
}

function Gutter({ origin, isNewest }: { origin?: Origin; isNewest: boolean }) {
  return (
    <div
      className={clsx(
        "w-40 shrink-0 border-r-2 bg-inset text-xs/6 @2xl:w-72",
        isNewest && "border-accent",
      )}
    >
      {origin ? (
        <Link
          to="."
          search={(old) => ({ ...old, tab: "history", version: String(origin.revision) })}
          title={`Revision ${origin.revision}, written with ${programOf(origin)}`}
          className="flex items-center gap-2 pr-2 pl-4 hover:bg-hover"
        >
          <span className="flex-1 truncate">{origin.who}</span>
          <span className="@max-2xl:hidden">
            <Ago time={origin.time} />
          </span>
          <span className="min-w-8 text-right text-muted tabular-nums">{origin.revision}</span>
        </Link>
      ) : (
        <span className="pl-4 text-muted">Before the history</span>
      )}
    </div>
  );
}

/** A line that only opens a map goes with the field after it, and a value's further lines stay. */
function toBlocks({ lines, origins }: Blame): Block[] {
  const highlighted = highlight(textOf(lines));
  const blocks: Block[] = [];
  let waiting: ReactNode[][] = [];
  for (const [index, { text, path, revision }] of lines.entries()) {
    waiting.push(highlighted[index] ?? []);
    if (!path && text.endsWith(":") && index < lines.length - 1) continue;

    const last = blocks.at(-1);
    const origin = path ? origins.find((one) => one.revision === revision) : last?.origin;
    if (last && last.origin === origin) last.lines.push(...waiting);
    else blocks.push({ origin, lines: waiting });
    waiting = [];
  }
  return blocks;
}

function highlight(text: string): ReactNode[][] {
  const lines: ReactNode[][] = [[]];
  let key = 0;
  const addText = (part: string, classes: string) =>
    lines.at(-1)?.push(
      classes ? (
        <span key={key++} className={classes}>
          {part}
        </span>
      ) : (
        part
      ),
    );
  highlightCode(text, yamlLanguage.parser.parse(text), classHighlighter, addText, () =>
    lines.push([]),
  );
  return lines;
}

function textOf(lines: Blame["lines"]): string {
  return lines.map(({ text }) => text).join("\n");
}
