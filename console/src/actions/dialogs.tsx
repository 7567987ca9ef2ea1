// Chooses the dialog of an action.
import { lazy } from "react";
import type { Action } from "./action";
import { DeleteDialog, DrainDialog, RestartDialog, ScaleDialog } from "./object-dialogs";
import { RestoreDialog, UndoDialog } from "./transaction";

const OBJECT_DIALOGS = {
  edit: lazy(() => import("./edit")),
  scale: ScaleDialog,
  restart: RestartDialog,
  delete: DeleteDialog,
  drain: DrainDialog,
};

export default function ActionDialog({ action }: { action: Action }) {
  if (action.type === "undo") return <UndoDialog {...action} />;
  if (action.type === "restore") return <RestoreDialog {...action} />;
  const Dialog = OBJECT_DIALOGS[action.type];
  return <Dialog {...action} />;
}
