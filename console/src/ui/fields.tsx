// Changed fields with their old and new values.
import { ArrowRight } from "lucide-react";
import type { Field } from "../api/history";
import { count, valueText } from "../model/format";

const VALUE = "line-clamp-4 rounded px-1 whitespace-pre-wrap";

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
        <li key={field.path} className="flex flex-wrap items-start gap-x-1.5 gap-y-0.5">
          <span className="text-muted">{field.path}</span>
          {"old" in field && (
            <del className={`${VALUE} bg-hover text-muted decoration-muted/60`}>
              {valueText(field.old)}
            </del>
          )}
          {"old" in field && "new" in field && <ArrowRight className="mt-1 size-3! text-muted" />}
          {"new" in field && (
            <ins className={`${VALUE} bg-accent/12 text-accent no-underline`}>
              {valueText(field.new)}
            </ins>
          )}
        </li>
      ))}
      {more > 0 && <li className="font-sans text-muted">and {count(more, "more field")}</li>}
    </ul>
  );
}
