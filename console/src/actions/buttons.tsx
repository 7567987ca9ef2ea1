// The buttons of the actions. Each appears only if the user may do it. In a recording, undo and
// restore write nothing: they show the commands for the recorded cluster.
import { ArchiveRestore, Plus, Undo2 } from "lucide-react";
import { useMay } from "../api/access";
import type { Difference } from "../api/history";
import type { Kind } from "../api/kinds";
import { objectName, type Reference } from "../api/objects";
import { useScope } from "../model/scope";
import { Button, type ButtonProps } from "../ui/controls";
import { openAction, type Undo } from "./action";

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
    <Button icon={Undo2} {...props} onPress={() => openAction.set({ type: "undo", ...undo })}>
      {children}
    </Button>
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
    <Button
      icon={ArchiveRestore}
      aria-label={`Restore ${objectName(object)}`}
      {...props}
      onPress={() => openAction.set({ type: "restore", object, at })}
    >
      {children ?? "Restore"}
    </Button>
  );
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
