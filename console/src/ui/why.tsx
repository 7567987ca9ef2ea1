// The answer of `rutter why`: first what is wrong and why, then the evidence, and last revisions.
import { Link } from "@tanstack/react-router";
import type { ReactNode } from "react";
import { RepairButton } from "../actions/buttons";
import { parseReference } from "../api/objects";
import type { Episode, Explanation, Finding, Repair, Suspect, TakeBack } from "../api/why";
import { blamedSuspects, verdictLevel } from "../model/explanation";
import { count, localizeTimes } from "../model/format";
import type { Level } from "../model/health";
import { Command } from "./command";
import { Fold } from "./fold";
import { HealthIcon } from "./health";
import { Tag } from "./layout";
import { ObjectLink } from "./links";
import { Omission } from "./notices";
import { Sentence } from "./sentence";
import { ChangeText, EvidenceList, SuspectItem } from "./suspect";

const BLAMED_TITLES: Partial<Record<string, string>> = {
  Likely: "The likely cause, which is not proved",
  Tie: "No evidence tells these changes apart",
};

interface WhyProps {
  explanation: Explanation;
  /** The level of the object's badge, if the page has one. */
  level?: Level;
  showsNamespace?: boolean;
}

export function Why({ explanation, level = verdictLevel(explanation), showsNamespace }: WhyProps) {
  const { healthy, verdict, episode, findings, causes, omissions, warnings = [] } = explanation;
  const [subject] = findings;
  return (
    <div className="flex gap-2.5">
      <HealthIcon level={level} className="mx-0.75 mt-0.75" />
      <div className="flex min-w-0 flex-1 flex-col gap-3 wrap-anywhere">
        <div className="flex flex-wrap items-start gap-2">
          <p className="min-w-0 flex-1 basis-64 text-[14px]/5 font-semibold">
            {localizeTimes(explanation.headline)}
          </p>
          {subject && <Similar finding={subject} />}
          {showsNamespace && subject?.namespace && <Tag>{subject.namespace}</Tag>}
          {verdict && <Tag>{verdict === "Unknown" ? "Cause unknown" : verdict}</Tag>}
        </div>
        <div className="grid gap-x-8 gap-y-3 @4xl:auto-cols-fr @4xl:grid-flow-col">
          <State {...explanation} />
          <Candidates {...explanation} />
        </div>
        {warnings.map((warning) => (
          <p key={warning} className="flex gap-2">
            <HealthIcon level="warn" className="mt-0.75" />
            <Sentence text={warning} />
          </p>
        ))}
        <div className="space-y-1 border-t pt-2 empty:hidden">
          {omissions.map((omission) => (
            <Omission key={omission}>{omission}</Omission>
          ))}
          {episode && <EpisodeText episode={episode} />}
          {!healthy && causes.length > 0 && <Causes causes={causes} />}
        </div>
      </div>
    </div>
  );
}

/** The size of the group of objects that have the finding's problem. */
export function Similar({ finding: { similar = 0 } }: { finding: Finding }) {
  return similar > 0 && <Tag>{count(similar + 1, "object")}</Tag>;
}

function EpisodeText({ episode: { text, since, until, endedBy } }: { episode: Episode }) {
  // The last revision before the repair has the most evidence.
  const at = String(
    until ? Math.max((endedBy ?? until).revision - 1, since.revision) : since.revision,
  );
  return (
    <div className="min-w-0 space-y-1">
      <p>
        <span className="mr-2 text-xs text-muted">{localizeTimes(text)}</span>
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

function State({ verdict, findings, quotedOutput = [], checked = [], unseen = [] }: Explanation) {
  return (
    <div className="min-w-0 space-y-3">
      <div className="space-y-1.5">
        {findings.map((finding) => (
          <div key={finding.text} className={finding === findings.at(-1) ? "" : "text-muted"}>
            <FindingText finding={finding} />
          </div>
        ))}
      </div>
      {quotedOutput.length > 0 && (
        <Part title="From the output">
          <pre className="rounded-md border bg-inset px-2.5 py-1 whitespace-pre-wrap">
            {quotedOutput.join("\n")}
          </pre>
        </Part>
      )}
      {verdict === "Unknown" && <Sentences title="Checked" sentences={checked} />}
      <Sentences title="Not examined" sentences={unseen} />
    </div>
  );
}

/** What may have caused the state, and what to do next. */
function Candidates(explanation: Explanation) {
  const { healthy, verdict = "", suspects, repair, outside = [], alternatives = [] } = explanation;
  const blamed = blamedSuspects(explanation);
  const others = suspects
    .filter((suspect) => !blamed.includes(suspect))
    .map((suspect) => (
      <SuspectItem
        key={suspect.revision}
        suspect={suspect}
        // A member of an earlier version sends a request without its spec.
        request={suspect.request?.spec && suspect.request}
        showsCommand
      />
    ));
  // The button of a blamed change sends a request of the repair, and never one of its own.
  const requestOf = ({ command }: Suspect) =>
    repair?.requests?.find((request) => request.command === command);
  const offered = blamed.map(requestOf);
  const isRepeated = alternatives.some(
    ({ commands }) => commands.length > 0 && commands.join() === repair?.commands.join(),
  );
  return (
    <div className="min-w-0 space-y-3 empty:hidden">
      {blamed.length > 0 && (
        <Part title={BLAMED_TITLES[verdict] ?? "The cause"}>
          {blamed.map((suspect) => (
            <SuspectItem key={suspect.revision} suspect={suspect} request={requestOf(suspect)} />
          ))}
        </Part>
      )}
      {healthy && others.length > 0 && (
        <Part title="Recent changes that have reached it">{others}</Part>
      )}
      {outside.length > 0 && (
        <Part title="A cause outside the log">
          <EvidenceList evidence={outside} />
        </Part>
      )}
      {repair && !isRepeated && <Step {...repair} offered={offered} />}
      {alternatives.length > 0 && (
        <Part title="What else it may be">
          {alternatives.map((alternative, index) => (
            <Step key={index} {...alternative} />
          ))}
        </Part>
      )}
      {!healthy && others.length > 0 && (
        <Fold title={`Also examined: ${count(others.length, "change")}`}>
          <div className="mt-1 ml-0.5 space-y-2 border-l pl-3">{others}</div>
        </Fold>
      )}
    </div>
  );
}

function Part({ title, children }: { title: string; children: ReactNode }) {
  return (
    <div role="group" aria-label={title}>
      <p className="mb-1 text-xs/5 font-medium text-muted">{title}</p>
      <div className="space-y-2">{children}</div>
    </div>
  );
}

function Sentences({ title, sentences }: { title: string; sentences: string[] }) {
  if (sentences.length === 0) return null;
  return (
    <Part title={title}>
      <ul className="list-disc pl-4 text-muted">
        {sentences.map((sentence) => (
          <li key={sentence}>
            <Sentence text={sentence} />
          </li>
        ))}
      </ul>
    </Part>
  );
}

/** Each request has a button beside its command, unless it is `offered` further up. */
function Step(step: Repair & { offered?: (TakeBack | undefined)[] }) {
  const { text, commands, requests = [], offered = [] } = step;
  const rest = requests.filter((request) => !offered.includes(request));
  return (
    <div className="space-y-1.5">
      <p>
        <Sentence text={text + (commands.length > 0 ? ":" : ".")} />
      </p>
      {commands.map((line) => {
        const request = rest.find(({ command }) => command === line);
        return (
          <div key={line} className="flex items-start gap-2 *:first:flex-1">
            <Command line={line} />
            {request && (
              <RepairButton
                request={request}
                aria-label={`${request.kind === "Restore" ? "Restore" : "Undo"}: ${line}`}
              />
            )}
          </div>
        );
      })}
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
