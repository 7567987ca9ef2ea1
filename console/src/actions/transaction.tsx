// Undo and restore: shows the result of a dry run, and then writes exactly that.
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { hasCode } from "../api/client";
import { ask, type Field } from "../api/history";
import { objectName } from "../api/objects";
import { count, localizeTimes } from "../model/format";
import { commandLine, flag } from "../model/shell";
import { useScope, useSetParameters } from "../model/scope";
import { Fields } from "../ui/fields";
import { HealthIcon } from "../ui/health";
import { Switch } from "../ui/inputs";
import { Tag } from "../ui/layout";
import { Pending } from "../ui/notices";
import type { Restore, Undo } from "./action";
import { Confirmation, Problem } from "./confirmation";

const LISTED_OBJECTS_MAX = 200;
const TOPICS: Record<string, string> = { madeAnew: "Made anew", overwritten: "Overwrites" };

interface Plan {
  summary: string;
  objects: {
    object: string;
    namespace?: string;
    action: string;
    fields: Field[];
    moreFields: number;
  }[];
  conflicts: { message: string }[];
  remarks: { topic: string; message: string }[];
  digest: string;
  /** In a recording: the shell commands that make these changes in its source. */
  commands?: string[] | null;
  /** Selects the same changes again. */
  undo: object | null;
  revisions: [number, number] | null;
}

export function UndoDialog({ namespace, revision, operation, force: isForced = false }: Undo) {
  const [force, setForce] = useState(isForced);
  const { plan, error, write } = usePlan("Transaction", namespace, {
    undo: { revision, operation },
    force,
  });
  const { isRecording } = useScope();
  const hasConflicts = isForced || force || Boolean(plan?.conflicts.length);
  return (
    <Confirmation
      title={revision && !operation ? "Undo this change" : "Undo this operation"}
      command={commandLine(
        "rutter undo",
        namespace,
        revision,
        operation && flag("--operation"),
        force && flag("--force"),
      )}
      verb="Undo"
      write={write}
      {...(isRecording && forRecording(plan))}
      options={
        hasConflicts && (
          <Switch isSelected={force} onChange={setForce}>
            Overwrite later changes
          </Switch>
        )
      }
    >
      <Preview plan={plan} error={error} />
    </Confirmation>
  );
}

export function RestoreDialog({ object, at }: Restore) {
  const scope = useScope();
  const setParameters = useSetParameters();
  const namespace = object.kind === "namespace" ? object.name : object.namespace;
  const name = objectName(object);
  const { plan, error, write } = usePlan("Restore", namespace, { object: name, at });
  // The result is in the present.
  const showPresent = (text: string) => {
    if (scope.at) setParameters({ at: undefined });
    return text;
  };
  return (
    <Confirmation
      title={`Restore ${name}`}
      command={commandLine("rutter restore", namespace, name, at && flag("--at"), at)}
      verb="Restore"
      write={write && (() => write().then(showPresent))}
      {...(scope.isRecording && forRecording(plan))}
    >
      <Preview plan={plan} error={error} />
    </Confirmation>
  );
}

/** A recording cannot be changed, so its dialog only shows the commands. */
function forRecording(plan?: Plan) {
  const commands = plan?.conflicts.length ? [] : (plan?.commands ?? []);
  return { verb: undefined, write: undefined, command: commands.join(" &&\n") };
}

function usePlan(kind: "Transaction" | "Restore", namespace: string | undefined, spec: object) {
  const {
    data: plan,
    error,
    refetch,
  } = useQuery({
    queryKey: ["plan", kind, namespace, spec],
    queryFn: () => ask<Plan>(kind, { namespace, spec, isDryRun: true }),
    gcTime: 0,
  });

  const write = async ({ undo, digest, objects }: Plan) => {
    const pinned = { ...spec, ...(undo && { undo }), expect: digest };
    const written = await ask<Plan>(kind, { namespace, spec: pinned }).catch(async (error) => {
      if (!hasCode(error, 409)) throw error;
      await refetch();
      throw new Error("The objects have changed, and nothing was written. Read the new result.");
    });
    const missing = written.remarks.filter(({ topic }) => topic === "incomplete");
    const result = written.revisions
      ? `Wrote ${count(objects.length, "object")} as revision ${written.revisions[0]}`
      : "Nothing was written";
    return [result, ...missing.map(({ message }) => message)].join("; ");
  };
  return { plan, error, write: plan?.objects.length ? () => write(plan) : undefined };
}

function Preview({ plan, error }: { plan?: Plan; error: Error | null }) {
  if (error) return <Problem>{localizeTimes(error.message)}</Problem>;
  if (!plan) return <Pending />;
  const { summary, objects, conflicts, remarks } = plan;
  return (
    <>
      {summary && <p>{localizeTimes(summary)}.</p>}
      {conflicts.map(({ message }) => (
        <Problem key={message}>Changed since: {localizeTimes(message)}</Problem>
      ))}
      {plan.commands && <p>This is a recording. Run the commands against its source.</p>}
      {objects.length + conflicts.length === 0 && !(plan.commands && remarks.length) && (
        <p className="text-muted">There is nothing to write: the objects are already like that.</p>
      )}
      <ul className="divide-y rounded-md border empty:hidden">
        {objects.slice(0, LISTED_OBJECTS_MAX).map((change) => (
          <li
            key={`${change.namespace}/${change.object}`}
            className="flex items-start gap-2.5 px-2.5 py-1.5"
          >
            <Tag className="w-14 text-center capitalize">{change.action}</Tag>
            <div className="min-w-0 flex-1">
              <span className="font-medium">{change.object}</span>
              <Fields of={change} />
            </div>
            <span className="shrink-0 text-xs/5 text-muted">{change.namespace}</span>
          </li>
        ))}
      </ul>
      {objects.length > LISTED_OBJECTS_MAX && (
        <p>And {count(objects.length - LISTED_OBJECTS_MAX, "more object")}.</p>
      )}
      {remarks.map(({ topic, message }) => (
        <p key={message} className="flex gap-2 text-muted">
          {topic === "lost" && <HealthIcon level="warn" className="mt-0.75" />}
          <span className="shrink-0 font-medium text-text first-letter:uppercase">
            {TOPICS[topic] ?? topic}
          </span>
          {localizeTimes(message)}
        </p>
      ))}
    </>
  );
}
