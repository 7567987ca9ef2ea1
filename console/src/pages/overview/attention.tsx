// What is unhealthy, and why.
import { Link } from "@tanstack/react-router";
import type { ReactNode } from "react";
import { objectName, type KubeObject } from "../../api/objects";
import { useSession } from "../../api/session";
import { useExplanation, type Finding } from "../../api/why";
import { referenceTo } from "../../api/workloads";
import { count } from "../../model/format";
import { flag, scopedCommand } from "../../model/shell";
import { healthOf, type Level } from "../../model/health";
import { keepScope, useScope } from "../../model/scope";
import { HealthIcon } from "../../ui/health";
import { Card, Tag } from "../../ui/layout";
import { Pending } from "../../ui/notices";
import { FindingText, Why } from "../../ui/why";
import type { ClusterStatus } from "./cluster";

const FINDINGS_MAX = 20;

interface AttentionProps {
  /** Their status is used where the debugger cannot be asked. */
  objects?: KubeObject[];
  status?: ClusterStatus;
}

export function Attention({ objects, status }: AttentionProps) {
  const { namespace, at } = useScope();
  const { isAvailable, explanation, error } = useExplanation(namespace);
  const findings = isAvailable === false ? objects?.flatMap(toFinding) : explanation?.others;
  const first = explanation?.healthy === false ? explanation : undefined;
  const problems = status?.problems ?? [];
  const total = (findings?.length ?? 0) + problems.length + (first ? 1 : 0);
  const command = (
    <code className="text-muted">
      {scopedCommand("rutter why", namespace, at && flag("--at"), at)}
    </code>
  );

  return (
    <Card title="Needs attention" detail={total > 0 && total} actions={isAvailable && command}>
      {!findings && <Pending error={error} />}
      <ul className="divide-y">
        {problems.map(({ text, remedy, members }) => (
          <Item key={text} level="bad">
            <p>
              <span className="font-medium">
                {[members.join(", "), text].filter(Boolean).join(": ")}
              </span>
              <span className="block text-muted first-letter:uppercase">{remedy}</span>
            </p>
          </Item>
        ))}
        {first && (
          <li className="p-3">
            <Why explanation={first} showsNamespace={!namespace} />
          </li>
        )}
        {findings?.slice(0, FINDINGS_MAX).map((finding) => (
          <Item key={`${finding.namespace}/${finding.object}`} level="warn">
            <FindingText finding={finding} />
            {!namespace && finding.namespace && <Tag className="ml-auto">{finding.namespace}</Tag>}
          </Item>
        ))}
        {findings && total === 0 && (
          <Item level="good">
            {isAvailable ? "No object reports a problem." : "No workload reports a problem."}
          </Item>
        )}
      </ul>
    </Card>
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
              <code className="line-clamp-6 wrap-anywhere whitespace-pre-wrap text-muted">
                {text}
              </code>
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

function toFinding(object: KubeObject): Finding[] {
  const health = healthOf(object);
  if (health?.level !== "bad" && health?.level !== "warn") return [];
  const { namespace = null } = object.metadata;
  return [{ object: objectName(referenceTo(object)), namespace, text: health.text }];
}
