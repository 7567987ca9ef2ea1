// The buttons of the actions. Each appears only if the user may do it. In a recording, undo and
// restore write nothing: they show the commands for the recorded cluster.
import { ArchiveRestore, Plus, Undo2 } from "lucide-react";
import { useMay } from "../api/access";
import type { Difference } from "../api/history";
import type { Kind } from "../api/kinds";
import { objectName, type Reference } from "../api/objects";
import type { TakeBack } from "../api/why";
import { useScope } from "../model/scope";
import { useIsPageStale } from "../model/stale";
import { Button, type ButtonProps } from "../ui/controls";
import { openAction, type Action, type Undo } from "./action";

/** The verb that takes back each kind of change. */
const REVERSALS: Record<Difference["action"], string> = {
  Created: "delete",
  Updated: "patch",
  Replaced: "patch",
  Terminating: "create",
  Deleted: "create",
};

export function useMayWrite(plural: "transactions" | "restores", namespace = "default") {
  const { isStopped, isRecording } = useScope();
  const resource = `${plural}.history.rutter.dev`;
  return useMay(!isStopped && { verb: "create", resource, namespace }) || isRecording;
}

interface UndoButtonProps extends ButtonProps {
  undo: Omit<Undo, "type">;
  /** A change that the undo takes back. */
  change: Pick<Difference, "action" | "resource" | "namespace">;
}

export function UndoButton({ undo, change, children = "Undo", ...props }: UndoButtonProps) {
  const { at, isLive, isRecording } = useScope();
  const { resource, namespace, action } = change;
  const mayUndo = useMayWrite("transactions", namespace);
  const mayWrite = useMay(isLive && { verb: REVERSALS[action], resource, namespace });
  if (!mayUndo || !(mayWrite || (isRecording && !at))) return null;
  return (
    <ActionButton icon={Undo2} {...props} action={{ type: "undo", ...undo }}>
      {children}
    </ActionButton>
  );
}

interface RestoreButtonProps extends ButtonProps {
  object: Reference;
  /** The id of the object's kind. */
  resource: string;
  at?: string;
}

export function RestoreButton({ object, resource, at, children, ...props }: RestoreButtonProps) {
  const { isStopped, isRecording } = useScope();
  // To put a namespace's content back, a user needs rights only within it.
  const isContent = resource === "namespaces" && at !== undefined;
  const namespace = isContent ? object.name : object.namespace;
  const mayRestore = useMayWrite("restores", namespace);
  const mayCreate = useMay(!isStopped && { verb: "create", resource, namespace });
  if (!mayRestore || !(mayCreate || isContent || isRecording)) return null;
  return (
    <ActionButton
      icon={ArchiveRestore}
      aria-label={`Restore ${objectName(object)}`}
      {...props}
      action={{ type: "restore", object, at }}
    >
      {children ?? "Restore"}
    </ActionButton>
  );
}

interface RepairButtonProps extends ButtonProps {
  request: TakeBack;
  /** The object that the request writes, if that is known, with the id of its kind. */
  target?: { resource: string; namespace?: string };
}

/** Offers a request of `rutter why`. It is about the present, so the past has no such button. */
export function RepairButton({ request, target, ...props }: RepairButtonProps) {
  const { at, isLive, isRecording } = useScope();
  const isRestore = request.kind === "Restore";
  const mayAsk = useMayWrite(
    isRestore ? "restores" : "transactions",
    request.namespace ?? undefined,
  );
  const verb = isRestore ? "create" : "patch";
  const mayWrite = useMay(isLive && target && { ...target, verb });
  if (at || !mayAsk || !(mayWrite || !target || isRecording)) return null;
  return (
    <ActionButton
      icon={isRestore ? ArchiveRestore : Undo2}
      {...props}
      action={{ type: "repair", request }}
    >
      {isRestore ? "Restore" : "Undo"}
    </ActionButton>
  );
}

function ActionButton({ action, ...props }: ButtonProps & { action: Action }) {
  return <Button {...props} isDisabled={useIsPageStale()} onPress={() => openAction.set(action)} />;
}

export function CreateButton({ kind }: { kind: Kind }) {
  const { isLive, namespace = "default" } = useScope();
  const target = { resource: kind.id, namespace: kind.namespaced ? namespace : undefined };
  const mayCreate = useMay(
    isLive && kind.verbs.includes("create") && { ...target, verb: "create" },
  );
  if (!mayCreate) return null;
  return (
    <Button icon={Plus} onPress={() => openAction.set({ type: "create", kind, namespace })}>
      Create
    </Button>
  );
}
