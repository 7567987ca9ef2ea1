// What is unhealthy, and why.
import { Link } from "@tanstack/react-router";
import type { ReactNode } from "react";
import { objectName } from "../../api/objects";
import { useSession } from "../../api/session";
import type { Finding } from "../../api/why";
import { isAbout } from "../../model/explanation";
import { count } from "../../model/format";
import { flag, scopedCommand } from "../../model/shell";
import { CORDONED, healthOf, isProblem, type Level } from "../../model/health";
import { keepScope, useScope } from "../../model/scope";
import { HealthIcon } from "../../ui/health";
import { Card, Tag } from "../../ui/layout";
import { ObjectLink } from "../../ui/links";
import { Omission, Pending } from "../../ui/notices";
import { Sentence } from "../../ui/sentence";
import { FindingText, Similar, Why } from "../../ui/why";
import type { ClusterStatus } from "./cluster";
import type { Assessed, Survey } from "./survey";

const FINDINGS_MAX = 20;
const AFFECTED_MAX = 12;

export function Attention({ survey, status }: { survey: Survey; status?: ClusterStatus }) {
  const { namespace, at } = useScope();
  const { isAvailable, isComplete, explanation, error, unexamined } = survey;
  const { first, findings, affected } = listProblems(survey);
  const problems = status?.problems ?? [];
  const total = findings.length + problems.length + (first ? 1 : 0);
  const command = (
    <code className="text-muted">
      {scopedCommand("rutter why", namespace, at && flag("--at"), at)}
    </code>
  );

  return (
    <Card title="Needs attention" detail={total > 0 && total} actions={isAvailable && command}>
      {(error ? isAvailable : !isComplete && total === 0) && <Pending error={error} />}
      <ul className="divide-y">
        {problems.map(({ text, remedy, members }) => (
          <Item key={text} level="bad">
            <p>
              <span className="font-medium">
                {[members.join(", "), text].filter(Boolean).join(": ")}
              </span>
              <span className="block text-muted first-letter:uppercase">
                <Sentence text={remedy} />
              </span>
            </p>
          </Item>
        ))}
        {first && (
          <li className="p-3">
            <Why explanation={first} showsNamespace={!namespace} />
          </li>
        )}
        {findings.slice(0, FINDINGS_MAX).map((finding) => (
          <Item key={`${finding.namespace}/${finding.object}`} level={finding.level}>
            <FindingText finding={finding} />
            <Similar finding={finding} />
            {!namespace && finding.namespace && (
              <Tag className="ml-auto max-w-1/4 truncate">{finding.namespace}</Tag>
            )}
          </Item>
        ))}
        {affected.length > 0 && <Affected objects={affected} />}
        {isComplete && total === 0 && explanation?.verdict === "Progressing" && (
          <Item level="idle">{explanation.headline}</Item>
        )}
        {isComplete && total === 0 && explanation?.verdict !== "Progressing" && (
          <Item level="good">
            {explanation ? "No object reports a problem." : "No workload reports a problem."}
          </Item>
        )}
      </ul>
      <div className="space-y-1 border-t px-3 py-2 empty:hidden">
        {findings.length > FINDINGS_MAX && (
          <Omission>
            The list leaves out {count(findings.length - FINDINGS_MAX, "further problem")}.
          </Omission>
        )}
        {explanation?.healthy &&
          [...(explanation.warnings ?? []), ...explanation.omissions].map((text) => (
            <Omission key={text}>{text}</Omission>
          ))}
        {explanation && isComplete && unexamined > 0 && (
          <Omission>
            The counts rely on the status of {count(unexamined, "object")}, whose output was not
            read. Open an object to have it examined.
          </Omission>
        )}
      </div>
    </Card>
  );
}

/** Each object that the counts take for unhealthy is in one of the three parts of the result. */
function listProblems({ explanation, workloads = [], nodes = [] }: Survey) {
  const all = [...workloads, ...nodes];
  const unhealthy = all.filter(({ health }) => isProblem(health));
  const answers = [explanation, ...unhealthy.filter(isFailing).map(({ answer }) => answer)];
  const first = answers.find((answer) => answer?.healthy === false);

  const others = (first?.others ?? []).flatMap((finding) => {
    const own = all.find(({ reference }) => isAbout(finding, reference));
    // Among the other problems may be a rollout that is only under way.
    if (own?.answer?.healthy) return [];
    // The object's own answer also has the cause, but it does not speak for a group.
    if (own?.answer && !finding.similar) return [toFinding(own)];
    return [{ ...finding, level: "bad" as const }];
  });
  const named = [...(first?.findings ?? []), ...others];
  const unnamed = unhealthy.filter(
    ({ reference }) => !named.some((finding) => isAbout(finding, reference)),
  );

  // A problem in a status is in the namespace's answer already: in a group, or behind a Service.
  const isCovered = (item: Assessed) =>
    explanation?.healthy === false && item.health !== CORDONED && isProblem(healthOf(item.object));
  const further = unnamed.filter((item) => !isCovered(item)).map(toFinding);
  const findings = [...others, ...further];
  return { first, findings, affected: unnamed.filter(isCovered) };
}

function isFailing({ health }: Assessed): boolean {
  return health?.level === "bad";
}

function Affected({ objects }: { objects: Assessed[] }) {
  return (
    <Item level="bad">
      <p className="flex min-w-0 flex-wrap gap-x-3 wrap-anywhere">
        <span className="text-muted">These problems also affect:</span>
        {objects.slice(0, AFFECTED_MAX).map(({ object, reference }) => (
          <ObjectLink key={object.metadata.uid} to={reference} />
        ))}
        {objects.length > AFFECTED_MAX && `and ${count(objects.length - AFFECTED_MAX, "other")}`}
      </p>
    </Item>
  );
}

/** The result of a simulated run. */
export function Violations() {
  const { marks } = useSession();
  const violations = marks.filter(({ type }) => type === "violation");
  if (marks.length === 0) return null;
  const timeline = (
    <Link to="/timeline" search={keepScope()} className="text-xs text-muted hover:text-text">
      Show on the timeline
    </Link>
  );
  return (
    <Card
      title="Simulated run"
      detail={count(marks.length - violations.length, "fault")}
      actions={timeline}
    >
      <ul className="divide-y">
        {violations.map(({ name, text }, index) => (
          <Item key={index} level="bad">
            <div className="min-w-0">
              <p className="font-medium">The invariant {name} is broken</p>
              <code className="block wrap-anywhere whitespace-pre-wrap text-muted">{text}</code>
            </div>
          </Item>
        ))}
        {violations.length === 0 && <Item level="good">No invariant was broken.</Item>}
      </ul>
    </Card>
  );
}

function Item({ level, children }: { level: Level; children: ReactNode }) {
  return (
    <li className="flex items-start gap-2.5 px-3 py-2.5">
      <HealthIcon level={level} className="mx-0.75 mt-0.75" />
      {children}
    </li>
  );
}

function toFinding({ reference, health, answer }: Assessed): Finding & { level: Level } {
  const { level = "bad", text = "" } = health ?? {};
  return {
    object: objectName(reference),
    namespace: reference.namespace ?? null,
    text: answer ? answer.headline : text,
    level,
  };
}
