// The answer of `rutter why`: the state, the suspects, the repair and the chain of causes.
import { Link } from "@tanstack/react-router";
import { RestoreButton, UndoButton } from "../actions/buttons";
import { findKind, useKinds } from "../api/kinds";
import { parseReference } from "../api/objects";
import type { Cause, Episode, Explanation, Finding, Suspect } from "../api/why";
import { localizeTimes } from "../model/format";
import { Command } from "./command";
import { Fold } from "./fold";
import { HealthIcon } from "./health";
import { Ago, Tag } from "./layout";
import { ObjectLink } from "./links";

const SUSPECTS_MAX = 3;
const VERDICTS: Partial<Record<string, string>> = {
  Tie: "A tie: no evidence tells these changes apart.",
  External: "The source is outside the cluster, so an undo here would not last.",
  Unknown: "The cause is not known.",
};

interface WhyProps {
  explanation: Explanation;
  showsNamespace?: boolean;
}

export function Why({ explanation, showsNamespace }: WhyProps) {
  const { healthy, episode, findings, warnings = [] } = explanation;
  const namespace = showsNamespace && findings[0]?.namespace;
  return (
    <div className="flex gap-2.5">
      <HealthIcon level={healthy ? "good" : "bad"} className="mx-0.75 mt-0.75" />
      <div className="min-w-0 flex-1 space-y-2 wrap-anywhere">
        <div className="flex items-start gap-2 empty:hidden">
          {episode && <EpisodeText episode={episode} />}
          {namespace && <Tag className="ml-auto">{namespace}</Tag>}
        </div>
        {healthy && !episode && findings[0] && <FindingText finding={findings[0]} />}
        {warnings.map((warning) => (
          <p key={warning} className="flex gap-2">
            <HealthIcon level="warn" className="mt-0.75" />
            {localizeTimes(warning)}
          </p>
        ))}
        {!healthy && (
          <div className="grid gap-x-8 gap-y-3 @4xl:grid-cols-2">
            <State {...explanation} />
            <Verdict {...explanation} />
          </div>
        )}
      </div>
    </div>
  );
}

function EpisodeText({ episode: { text, since, until, endedBy } }: { episode: Episode }) {
  // The last revision before the repair has the most evidence.
  const at = String(
    until ? Math.max((endedBy ?? until).revision - 1, since.revision) : since.revision,
  );
  return (
    <div className="min-w-0 space-y-1">
      <p>
        <span className="mr-2 font-medium">{localizeTimes(text)}</span>
        <Link
          to="."
          search={(old) => ({ ...old, at })}
          className="inline-block text-xs text-muted underline hover:text-text"
        >
          {until ? "Show the failure" : "Show the beginning"}
        </Link>
      </p>
      {endedBy && <ChangeText cause={endedBy} tag="Ended by" />}
    </div>
  );
}

function State({ findings, output, omissions, causes }: Explanation) {
  return (
    <div className="space-y-1.5">
      {findings.map((finding) => (
        <div key={finding.text} className={finding === findings.at(-1) ? "" : "text-muted"}>
          <FindingText finding={finding} />
        </div>
      ))}
      {output && (
        <pre className="rounded-md border bg-inset px-2.5 py-1 whitespace-pre-wrap">{output}</pre>
      )}
      {omissions.map((omission) => (
        <p key={omission} className="text-muted">
          {omission}
        </p>
      ))}
      {causes.length > 0 && <Causes causes={causes} />}
    </div>
  );
}

function Verdict({ verdict, suspects, repair, checked = [] }: Explanation) {
  const established = suspects.filter(({ confirmed, tied }) => confirmed || tied);
  const shown = established.length > 0 ? established : suspects.slice(0, SUSPECTS_MAX);
  const sentence = verdict && VERDICTS[verdict];
  return (
    <div className="space-y-2 empty:hidden">
      {sentence && <p className="font-medium">{sentence}</p>}
      {shown.map((suspect) => (
        <SuspectItem
          key={suspect.revision}
          suspect={suspect}
          isRepair={suspect.confirmed && verdict !== "External"}
        />
      ))}
      {verdict === "Unknown" && checked.length > 0 && (
        <div className="text-muted">
          Checked:
          <ul className="list-disc pl-4">
            {checked.map((text) => (
              <li key={text}>{localizeTimes(text)}</li>
            ))}
          </ul>
        </div>
      )}
      {repair && (
        <p className="text-muted">
          {verdict === "Tie" && <Tag className="mr-1.5 inline-block">Joint undo of a tie</Tag>}
          {localizeTimes(repair.text)}
          {repair.commands.length > 0 ? ":" : "."}
        </p>
      )}
      {repair?.commands.map((line) => (
        <Command key={line} line={line} />
      ))}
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

function SuspectItem({ suspect, isRepair }: { suspect: Suspect; isRepair: boolean }) {
  const { revision, command, confirmed, tied, reason, text } = suspect;
  const object = parseReference(suspect.object, suspect.namespace);
  const { namespace } = object;
  const resource = findKind(useKinds().data, object.kind)?.id ?? object.kind;
  const variant = isRepair ? "primary" : "plain";
  return (
    <div className="flex items-start gap-3">
      <div className="min-w-0 flex-1">
        <ChangeText cause={suspect} tag={tied ? "Tied" : confirmed ? "Cause" : "Suspect"} />
        {reason && <p className="mt-0.5 text-muted">{localizeTimes(reason)}</p>}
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
          at={/ --at (\d+)( --print)?$/.exec(command)?.[1]}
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
