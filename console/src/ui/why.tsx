// The answer of `rutter why`: the state, the suspects, the repair and the chain of causes.
import { RestoreButton, UndoButton } from "../actions/buttons";
import { findKind, useKinds } from "../api/kinds";
import { parseReference } from "../api/objects";
import type { Cause, Explanation, Finding, Suspect } from "../api/why";
import { localizeTimes } from "../model/format";
import { Command } from "./command";
import { Fold } from "./fold";
import { HealthIcon } from "./health";
import { Ago, Tag } from "./layout";
import { ObjectLink } from "./links";

const SUSPECTS_MAX = 3;

export function Why({ explanation }: { explanation: Explanation }) {
  const { findings, output, causes, repair, omissions } = explanation;

  const confirmed = explanation.suspects.filter((suspect) => suspect.confirmed);
  const suspects = confirmed.length > 0 ? confirmed : explanation.suspects;
  return (
    <div className="flex gap-2.5">
      <HealthIcon level="bad" className="mx-0.75 mt-0.75" />
      <div className="grid min-w-0 flex-1 gap-x-8 gap-y-3 wrap-anywhere @4xl:grid-cols-2">
        <div className="space-y-1.5">
          {findings.map((finding) => (
            <div key={finding.text} className={finding === findings.at(-1) ? "" : "text-muted"}>
              <FindingText finding={finding} />
            </div>
          ))}
          {output && (
            <pre className="rounded-md border bg-inset px-2.5 py-1 whitespace-pre-wrap">
              {output}
            </pre>
          )}
          {omissions.map((omission) => (
            <p key={omission} className="text-muted">
              {omission}
            </p>
          ))}
          {causes.length > 0 && <Causes causes={causes} />}
        </div>
        <div className="space-y-2 empty:hidden">
          {suspects.slice(0, SUSPECTS_MAX).map((suspect, index) => (
            <SuspectItem key={suspect.revision} suspect={suspect} isFirst={index === 0} />
          ))}
          {repair && (
            <p className="text-muted">
              {localizeTimes(repair.text)}
              {repair.commands.length > 0 ? ":" : "."}
            </p>
          )}
          {repair?.commands.map((line) => (
            <Command key={line} line={line} />
          ))}
        </div>
      </div>
    </div>
  );
}

/** The sentence, with a link on the object that it starts with. */
export function FindingText({ finding: { object, namespace, text } }: { finding: Finding }) {
  const startsWithObject = text.startsWith(object);
  return (
    <p className="min-w-0 wrap-anywhere">
      <ObjectLink to={parseReference(object, namespace)} />
      {localizeTimes(startsWithObject ? text.slice(object.length) : `: ${text}`)}
    </p>
  );
}

function SuspectItem({ suspect, isFirst }: { suspect: Suspect; isFirst: boolean }) {
  const { revision, command, confirmed, text } = suspect;
  const object = parseReference(suspect.object, suspect.namespace);
  const { namespace } = object;
  const resource = findKind(useKinds().data, object.kind)?.id ?? object.kind;
  const variant = isFirst ? "primary" : "plain";
  return (
    <div className="flex items-start gap-3">
      <div className="min-w-0 flex-1">
        <ChangeText cause={suspect} tag={confirmed ? "Cause" : "Suspect"} />
      </div>
      {command.startsWith("rutter undo") && (
        <UndoButton
          variant={variant}
          aria-label={`Undo the suspect: ${text}`}
          undo={{ namespace, revision }}
          change={{ action: "Updated", resource, namespace }}
        />
      )}
      {command.startsWith("rutter restore") && (
        <RestoreButton
          variant={variant}
          object={object}
          resource={resource}
          at={/ --at (\d+)$/.exec(command)?.[1]}
        />
      )}
    </div>
  );
}

function Causes({ causes }: Pick<Explanation, "causes">) {
  return (
    <Fold title="How it came to this">
      <ol className="mt-1 ml-0.5 space-y-2 border-l pl-3">
        {causes.map((cause, index) => {
          const link = cause.certainty === "Probable" ? "probably because" : "because";
          return (
            <li key={cause.revision}>
              <ChangeText cause={cause} tag={index > 0 ? link : undefined} />
            </li>
          );
        })}
      </ol>
    </Fold>
  );
}

function ChangeText({ cause, tag }: { cause: Cause; tag?: string }) {
  const { object, namespace, revision, text, time, fields } = cause;
  return (
    <>
      <p>
        {tag && <Tag className="mr-1.5 inline-block">{tag}</Tag>}
        <ObjectLink
          to={parseReference(object, namespace)}
          search={{ tab: "history", version: String(revision) }}
          className="mr-2"
        >
          {text}
        </ObjectLink>
        <Ago time={time} />
      </p>
      {fields.map((field) => (
        <code key={field} className="mt-0.5 block text-muted">
          {field.replace(" -> ", " → ")}
        </code>
      ))}
    </>
  );
}
