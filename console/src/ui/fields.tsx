// Changed fields with their old and new values.
import { ArrowRight } from "lucide-react";
import type { Field } from "../api/history";
import { count, valueText } from "../model/format";

const VALUE = "min-w-0 rounded px-1 whitespace-pre-wrap";
/** The equal lines that are shown before and after those that differ. */
const CONTEXT_LINES = 1;

interface FieldsProps {
  of: { action: string; fields: Field[]; moreFields: number };
  shownMax?: number;
}

export function Fields({ of: { action, fields, moreFields }, shownMax = Infinity }: FieldsProps) {
  // The request for a deletion changes only bookkeeping.
  if (fields.length === 0 || action === "Terminating") return null;
  const shown = fields.slice(0, shownMax);
  const more = moreFields + fields.length - shown.length;
  return (
    <ul className="mt-1 space-y-1 font-mono text-xs/5 wrap-anywhere">
      {shown.map((field) => (
        <FieldItem key={field.path} field={field} />
      ))}
      {more > 0 && <li className="font-sans text-muted">and {count(more, "more field")}</li>}
    </ul>
  );
}

function FieldItem({ field }: { field: Field }) {
  const before = "old" in field ? valueText(field.old) : undefined;
  const after = "new" in field ? valueText(field.new) : undefined;
  const [oldText, newText] = before && after ? withoutEqualLines(before, after) : [before, after];
  return (
    <li className="flex flex-wrap items-start gap-x-1.5 gap-y-0.5">
      <span className="text-muted">{field.path}</span>
      {oldText && (
        <del className={`${VALUE} bg-hover text-muted decoration-muted/60`}>{oldText}</del>
      )}
      {oldText && newText && <ArrowRight className="mt-1 size-3! text-muted" />}
      {newText && <ins className={`${VALUE} bg-accent/12 text-accent no-underline`}>{newText}</ins>}
    </li>
  );
}

/** Replaces the lines with which both texts begin, and those with which both end, by a count. */
function withoutEqualLines(before: string, after: string): [string, string] {
  const oldLines = before.split("\n");
  const newLines = after.split("\n");
  const shorter = Math.min(oldLines.length, newLines.length);
  let start = 0;
  while (start < shorter && oldLines[start] === newLines[start]) start++;
  let end = 0;
  while (start + end < shorter && oldLines.at(-1 - end) === newLines.at(-1 - end)) end++;

  const head = Math.max(start - CONTEXT_LINES, 0);
  const tail = Math.max(end - CONTEXT_LINES, 0);
  const mark = (lines: number) => (lines > 0 ? [`… ${count(lines, "equal line")}`] : []);
  const fold = (lines: string[]) =>
    [...mark(head), ...lines.slice(head, lines.length - tail), ...mark(tail)].join("\n");
  return [fold(oldLines), fold(newLines)];
}
