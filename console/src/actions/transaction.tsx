// Undo and restore: shows the server's dry run, has it write exactly that, and reports its result.
import { useQuery } from "@tanstack/react-query";
import { useState, type ReactNode } from "react";
import { ApiError, hasCode, isTransient } from "../api/client";
import { ask } from "../api/history";
import { objectName } from "../api/objects";
import { isWarning, type TransactionStatus } from "../api/transactions";
import type { TakeBack } from "../api/why";
import { commandLine, flag, scopedCommand } from "../model/shell";
import { useScope, useSetParameters } from "../model/scope";
import { Switch } from "../ui/inputs";
import { Pending } from "../ui/notices";
import { Sentence } from "../ui/sentence";
import type { Repair, Restore, Undo } from "./action";
import { Confirmation, Problem } from "./confirmation";
import { Outcome, Preview, describeResult } from "./preview";

const CONFLICTED =
  'Nothing was written, because of a later change. Choose "Overwrite later changes" to go on.';

export function UndoDialog(undo: Undo) {
  const { namespace } = useScope();
  const [isWidened, setWidened] = useState(false);
  const { revision, operation, work } = undo;
  const option = work && (
    <Switch isSelected={isWidened} onChange={setWidened}>
      The author's later changes too
    </Switch>
  );
  if (work && isWidened) {
    const title = `Undo the changes of ${work.by}`;
    return <RequestDialog title={title} request={undoOfWork(work, namespace)} option={option} />;
  }
  const title = revision && !operation ? "Undo this change" : "Undo this operation";
  return <RequestDialog title={title} request={undoOfChange(undo)} option={option} />;
}

function undoOfChange({ namespace, revision, operation, object }: Undo): TakeBack {
  const words = [revision, object, operation && flag("--operation")];
  return {
    kind: "Transaction",
    namespace,
    spec: { undo: { revision, operation, object } },
    command: commandLine("rutter undo", namespace, ...words),
  };
}

function undoOfWork({ by, since }: NonNullable<Undo["work"]>, namespace?: string): TakeBack {
  return {
    kind: "Transaction",
    namespace,
    spec: { undo: { by, since, allNamespaces: !namespace } },
    command: scopedCommand("rutter undo", namespace, flag("--by"), by, flag("--since"), since),
  };
}

export function RestoreDialog({ object, at }: Restore) {
  const namespace = object.kind === "namespace" ? object.name : object.namespace;
  const name = objectName(object);
  const request: TakeBack = {
    kind: "Restore",
    namespace,
    spec: { object: name, at },
    command: commandLine("rutter restore", namespace, name, at && flag("--at"), at),
  };
  return <RequestDialog title={`Restore ${name}`} request={request} />;
}

export function RepairDialog({ request }: Repair) {
  return <RequestDialog title="Take the change back" request={request} />;
}

interface RequestDialogProps {
  title: string;
  request: TakeBack;
  /** A control that changes the request. */
  option?: ReactNode;
}

function RequestDialog({ title, request, option }: RequestDialogProps) {
  const { at, isRecording } = useScope();
  const setParameters = useSetParameters();
  // The consent to overwrite is for the conflicts of one request.
  const [forced, setForced] = useState<string>();
  const force = forced === request.command;
  const [outcome, setOutcome] = useState<TransactionStatus>();
  const spec = force ? { ...request.spec, force } : request.spec;
  const { plan, error, send } = usePlan({ ...request, spec });

  if (outcome) {
    return (
      <Confirmation title={title} command="">
        <Outcome status={outcome} />
      </Confirmation>
    );
  }

  const write = async (shown: TransactionStatus) => {
    const written = await send(shown);
    // The result is in the present.
    if (at) setParameters({ at: undefined });
    const isWhole = written.revisions && !written.partial && !written.remarks.some(isWarning);
    if (isWhole) return describeResult(written);
    // A toast would be gone before the user has read what is left to do.
    setOutcome(written);
    return undefined;
  };
  return (
    <Confirmation
      title={title}
      command={force ? `${request.command} --force` : request.command}
      verb={request.kind === "Restore" ? "Restore" : "Undo"}
      write={plan?.objects.length ? () => write(plan) : undefined}
      {...(isRecording && forRecording(plan))}
      options={
        <>
          {option}
          {(force || Boolean(plan?.conflicts.length)) && (
            <Switch
              isSelected={force}
              onChange={(isOn) => setForced(isOn ? request.command : undefined)}
            >
              Overwrite later changes
            </Switch>
          )}
        </>
      }
    >
      {error && (
        <Problem>
          <Sentence text={error.message} />
        </Problem>
      )}
      {plan ? <Preview status={plan} /> : !error && <Pending />}
    </Confirmation>
  );
}

/** A recording cannot be changed, so its dialog only shows the commands. */
function forRecording(plan?: TransactionStatus) {
  const commands = plan?.conflicts.length ? [] : (plan?.commands ?? []);
  return { verb: undefined, write: undefined, command: commands.join(" &&\n") };
}

/** The dry run of a request, and a function that writes it unless its result has changed. */
function usePlan({ kind, namespace: wanted, spec }: TakeBack) {
  const namespace = wanted ?? undefined;
  const { data, error, refetch } = useQuery({
    queryKey: ["plan", kind, namespace, spec],
    queryFn: () => ask<TransactionStatus>(kind, { namespace, spec, isDryRun: true }),
    gcTime: 0,
  });

  const send = async ({ undo, digest }: TransactionStatus) => {
    const pinned = { ...spec, ...(undo && { undo }), expect: digest };
    try {
      return await ask<TransactionStatus>(kind, { namespace, spec: pinned });
    } catch (error) {
      const changedPlan = hasCode(error, 409) ? (await refetch()).data : undefined;
      // The new plan shows the conflicts, and the server's advice is for clients of the API.
      if (changedPlan?.conflicts.length) throw new Error(CONFLICTED);
      if (!(error instanceof ApiError) || !isTransient(error)) throw error;
      // The plan stays, so a second press repeats the request, which the server recognizes.
      const next = "It is not known whether it was written. Try again: that never writes twice.";
      throw new Error(`${error.message.replace(/\.?$/, ".")} ${next}`);
    }
  };
  return { plan: error ? undefined : data, error, send };
}
