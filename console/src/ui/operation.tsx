// An operation as a sentence, with its changed fields and its Undo.
import type { ReactNode } from "react";
import { UndoButton } from "../actions/buttons";
import type { Change } from "../api/history";
import { parseReference } from "../api/objects";
import { count } from "../model/format";
import { VERBS, programOf, type Operation } from "../model/operations";
import { useScope } from "../model/scope";
import { Fields } from "./fields";
import { Fold } from "./fold";
import { Ago, Avatar, Tag } from "./layout";
import { ObjectLink } from "./links";
import { Omission } from "./notices";

/** More names than these do not fit into one line. */
const NAMED_MAX = 12;

interface OperationItemProps {
  operation: Operation;
  /** Further changes and fields are folded or left out. */
  shownMax: number;
  children?: ReactNode;
}

export function OperationItem({ operation, shownMax, children }: OperationItemProps) {
  const { changes, first, last, isCut, isAlone } = operation;
  const { namespace, revision, object } = last;
  const isSingle = changes.length === 1;
  const objects = new Set(changes.map(({ namespace, object }) => `${namespace}/${object}`));
  const verbs = new Set(changes.map(({ action }) => VERBS[action]));
  const verb = verbs.size === 1 ? VERBS[first.action] : "changed";
  const subject = objects.size === 1 ? first.object : count(objects.size, "object");
  const work = { by: first.who, since: String(first.revision - 1) };
  const names = [...new Set(changes.toReversed().map(({ object }) => object))];
  const list = (
    <ul className="mt-1.5 space-y-1 border-l pl-3">
      {changes.toReversed().map((change) => (
        <Part key={change.revision} change={change} />
      ))}
    </ul>
  );

  return (
    <li className="flex items-start gap-2.5 px-3 py-2.5">
      <Avatar who={first.who} />
      <div className="min-w-0 flex-1">
        <p className="wrap-anywhere">
          <span className="font-medium">{first.who}</span>{" "}
          <span className="text-muted">{verb}</span>{" "}
          {objects.size === 1 ? <ChangeLink change={last} /> : subject}
          {programOf(first) && <span className="text-muted"> with {programOf(first)}</span>}
        </p>
        {isSingle && <Fields of={first} shownMax={shownMax} />}
        {!isSingle && changes.length <= shownMax && list}
        {!isSingle && changes.length > shownMax && (
          <Fold
            title={names.slice(0, NAMED_MAX).join(", ") + (names.length > NAMED_MAX ? ", …" : "")}
          >
            {list}
          </Fold>
        )}
        {isCut && <Omission>This operation may have begun with earlier changes.</Omission>}
        {children}
      </div>
      <Ago time={last.time} />
      <UndoButton
        aria-label={`Undo: ${first.who} ${verb} ${subject}`}
        className="-my-0.5 h-6! text-xs"
        undo={{ namespace, revision, ...(isAlone ? { object } : { operation: !isSingle, work }) }}
        change={last}
      />
    </li>
  );
}

function Part({ change }: { change: Change }) {
  const { namespace, revision, action, object } = change;
  return (
    <li className="wrap-anywhere">
      <span className="text-muted">{VERBS[action]}</span> <ChangeLink change={change} />
      <UndoButton
        variant="quiet"
        aria-label={`Undo only revision ${revision} of ${object}`}
        className="ml-1 h-5! px-1! align-top text-xs font-normal"
        undo={{ namespace, revision, object }}
        change={change}
      />
      <Fields of={change} shownMax={6} />
    </li>
  );
}

function ChangeLink({ change: { object, namespace, revision } }: { change: Change }) {
  const isElsewhere = useScope().namespace !== namespace;
  return (
    <>
      <ObjectLink
        to={parseReference(object, namespace)}
        search={{ tab: "history", version: String(revision) }}
      />
      {namespace && isElsewhere && <Tag className="ml-1.5 inline-block">{namespace}</Tag>}
    </>
  );
}
