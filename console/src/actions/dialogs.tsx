// Chooses the dialog of an action.
import { onDemand } from "../model/on-demand";
import type { Action } from "./action";
import { CordonDialog, DeleteDialog, DrainDialog, RestartDialog } from "./object-dialogs";
import { ScaleDialog } from "./scale";
import { RepairDialog, RestoreDialog, UndoDialog } from "./transaction";

const CreateDialog = onDemand(() => import("./create"));
const OBJECT_DIALOGS = {
  edit: onDemand(() => import("./edit")),
  scale: ScaleDialog,
  restart: RestartDialog,
  delete: DeleteDialog,
  cordon: CordonDialog,
  drain: DrainDialog,
};

export default function ActionDialog({ action }: { action: Action }) {
  if (action.type === "undo") return <UndoDialog {...action} />;
  if (action.type === "restore") return <RestoreDialog {...action} />;
  if (action.type === "repair") return <RepairDialog {...action} />;
  if (action.type === "create") return <CreateDialog {...action} />;
  const Dialog = OBJECT_DIALOGS[action.type];
  return <Dialog {...action} />;
}
