// The whole answer of the server about an undo or a restore.
import { useState } from "react";
import { isWarning } from "../api/transactions";
import type { Accesses, ObjectChange, TransactionStatus } from "../api/transactions";
import { count } from "../model/format";
import { Button } from "../ui/controls";
import { Fields } from "../ui/fields";
import { HealthIcon } from "../ui/health";
import { Tag } from "../ui/layout";
import { Omission } from "../ui/notices";
import { Sentence } from "../ui/sentence";
import { Problem } from "./confirmation";

const FIRST_OBJECTS = 200;
const TOPICS: Record<string, string> = { madeAnew: "Made anew", overwritten: "Overwrites" };

/** The sentences come first, because a long list would push them out of view. */
export function Preview({ status }: { status: TransactionStatus }) {
  const { summary, result, objects, effects = [], moreEffects = 0, conflicts } = status;
  return (
    <>
      {summary && (
        <p>
          <Sentence text={`${summary}.`} />
        </p>
      )}
      {conflicts.map(({ message }) => (
        <Problem key={message}>
          <Sentence text={`Conflict: ${message}`} />
        </Problem>
      ))}
      {status.commands && <p>This is a recording. Run the commands against its source.</p>}
      {result && (
        <p className="text-muted">
          <Sentence text={result} />
        </p>
      )}
      <Remarks status={status} />
      <Objects label="Written objects" objects={objects} />
      {effects.length > 0 && <p className="font-medium">Controllers then do this:</p>}
      <Objects label="Through controllers" objects={effects} />
      {moreEffects > 0 && (
        <Omission>{`The server has left out ${count(moreEffects, "more object")}.`}</Omission>
      )}
    </>
  );
}

/** What the server has reported after a write. */
export function Outcome({ status }: { status: TransactionStatus }) {
  return (
    <>
      <p role="status" className="font-medium">
        <Sentence text={describeResult(status)} />
      </p>
      <Remarks status={status} />
    </>
  );
}

/** A member of an earlier version has no sentence for its result. */
export function describeResult({ result, revisions }: TransactionStatus): string {
  return result || (revisions ? `Written as revision ${revisions[0]}.` : "Nothing was written.");
}

function Remarks({ status }: { status: TransactionStatus }) {
  const { data = [], remarks, selection } = status;
  const warningsFirst = remarks.toSorted((a, b) => Number(isWarning(b)) - Number(isWarning(a)));
  return (
    <>
      {data.map(({ message }) => (
        <RemarkText key={message} title="Data" message={message} isWarning />
      ))}
      {warningsFirst.map((remark) => (
        <RemarkText
          key={remark.message}
          title={TOPICS[remark.topic] ?? remark.topic}
          message={remark.message}
          isWarning={isWarning(remark)}
        />
      ))}
      {selection?.accesses && <AccessList {...selection.accesses} />}
    </>
  );
}

function AccessList({ items, elsewhere, omissions }: Accesses) {
  return (
    <div role="group" aria-label="Accesses" className="space-y-1 empty:hidden">
      {items.length > 0 && <p className="font-medium">No undo takes these requests back:</p>}
      {items.map(({ object, namespace, summary }, index) => (
        <p key={index} className="text-muted">
          <span className="text-text">{object}</span>
          {namespace && ` in ${namespace}`}: <Sentence text={summary} />
        </p>
      ))}
      {elsewhere > 0 && (
        <Omission>{`Other namespaces have ${count(elsewhere, "more such request")}.`}</Omission>
      )}
      {omissions.map((omission) => (
        <Omission key={omission}>{omission}</Omission>
      ))}
    </div>
  );
}

function RemarkText(props: { title: string; message: string; isWarning: boolean }) {
  return (
    <p className="flex gap-2 text-muted">
      {props.isWarning && <HealthIcon level="warn" className="mt-0.75" />}
      <span className="shrink-0 font-medium text-text first-letter:uppercase">{props.title}</span>
      <Sentence text={props.message} />
    </p>
  );
}

function Objects({ label, objects }: { label: string; objects: ObjectChange[] }) {
  const [shownMax, setShownMax] = useState(FIRST_OBJECTS);
  if (objects.length === 0) return null;
  return (
    <>
      <ul aria-label={label} className="divide-y rounded-md border">
        {objects.slice(0, shownMax).map((change, index) => (
          <li key={index} className="flex items-start gap-2.5 px-2.5 py-1.5">
            <Tag className="w-14 text-center capitalize">{change.action}</Tag>
            <div className="min-w-0 flex-1">
              <p className="flex flex-wrap justify-between gap-x-2.5">
                <span className="font-medium">{change.object}</span>
                <span className="text-xs/5 text-muted">{change.namespace}</span>
              </p>
              <Fields of={change} />
            </div>
          </li>
        ))}
      </ul>
      {objects.length > shownMax && (
        <Button variant="quiet" className="w-full" onPress={() => setShownMax(Infinity)}>
          Show all {count(objects.length, "object")}
        </Button>
      )}
    </>
  );
}
