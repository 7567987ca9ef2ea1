// A change in an answer of `rutter why`, with its evidence and the button that takes it back.
import clsx from "clsx";
import { RepairButton } from "../actions/buttons";
import { findKind, useKinds } from "../api/kinds";
import { parseReference } from "../api/objects";
import type { Cause, Evidence, Suspect, TakeBack } from "../api/why";
import { localizeTimes } from "../model/format";
import { Command } from "./command";
import { Ago, Tag } from "./layout";
import { ObjectLink } from "./links";

const WEIGHTS: Record<Evidence["weight"], string> = {
  Proof: "Proof",
  For: "For",
  Against: "Against",
  RulesOut: "Rules out",
};

interface SuspectItemProps {
  suspect: Suspect;
  /** What its button sends. */
  request?: TakeBack | null;
  /** Whether a command stands in for a missing button. A blamed change has it in the repair. */
  showsCommand?: boolean;
}

export function SuspectItem({ suspect, request, showsCommand }: SuspectItemProps) {
  const { command, release, reason, evidence = [] } = suspect;
  return (
    <div className="space-y-1">
      <div className="flex items-start gap-3">
        <div className="min-w-0 flex-1">
          <ChangeText cause={suspect} />
        </div>
        {request && <TakeBackButton suspect={suspect} request={request} />}
      </div>
      {release && (
        <p>
          Helm release <span className="font-medium">{release.name}</span>
          {release.from === null
            ? `, installed as version ${release.to}`
            : `, version ${release.from} → ${release.to}`}
        </p>
      )}
      {reason && <p className="text-muted">{localizeTimes(reason)}</p>}
      <EvidenceList evidence={evidence} />
      {showsCommand && !request && command && <Command line={command} />}
    </div>
  );
}

export function EvidenceList({ evidence }: { evidence: Evidence[] }) {
  if (evidence.length === 0) return null;
  return (
    <ul aria-label="Evidence" className="space-y-1">
      {evidence.map(({ name, weight, text }) => (
        <li key={`${name} ${text}`} className="flex items-start gap-2">
          <Tag className={clsx("min-w-14 text-center", weight === "Proof" && "text-accent!")}>
            {WEIGHTS[weight]}
          </Tag>
          <span className="min-w-0">{localizeTimes(text)}</span>
        </li>
      ))}
    </ul>
  );
}

export function ChangeText({ cause, tag }: { cause: Cause; tag?: string }) {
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

function TakeBackButton({ suspect, request }: { suspect: Suspect; request: TakeBack }) {
  const { kind, namespace } = parseReference(suspect.object, suspect.namespace);
  const resource = findKind(useKinds().data, kind)?.id ?? kind;
  const isRestore = request.kind === "Restore";
  return (
    <RepairButton
      // A filled button invites a click without reading, so it needs a proof.
      variant={suspect.confirmed ? "primary" : "plain"}
      aria-label={isRestore ? `Restore ${suspect.object}` : `Undo the suspect: ${suspect.text}`}
      request={request}
      target={{ resource, namespace }}
    />
  );
}
