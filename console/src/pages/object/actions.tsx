// The buttons of an object. In the past, and for a deleted object, Restore replaces them.
import { useNavigate } from "@tanstack/react-router";
import { Ban, ChartNoAxesGantt, Pencil, RotateCw, Scaling, Telescope, Trash2 } from "lucide-react";
import { openAction, type ObjectAction } from "../../actions/action";
import { RestoreButton } from "../../actions/buttons";
import { useMay } from "../../api/access";
import { momentBefore, useHistory } from "../../api/history";
import type { Kind } from "../../api/kinds";
import { isKind, objectName, podTemplate, type KubeObject } from "../../api/objects";
import { keepScope, useScope } from "../../model/scope";
import { useIsPageStale } from "../../model/stale";
import { useMayTravel } from "../../model/travel";
import { Button, IconButton } from "../../ui/controls";
import type { Subject } from "./object";

export function Actions({ reference, kind, object, isDeleted }: Subject) {
  const { at, isLive } = useScope();
  const navigate = useNavigate();
  const hasTimeline = useMayTravel(reference.namespace) && podTemplate(object);
  const isStale = useIsPageStale();
  // Without a moment, a restore would take the last deletion, which may not be the shown one.
  const isDeletedInPast = isDeleted && at !== undefined;
  const question = { namespace: reference.namespace, object: objectName(reference), until: at };
  const deletions = useHistory(
    "changes",
    { ...question, deleted: true, limit: 1 },
    isDeletedInPast,
  );
  const deletion = deletions.data?.[0];
  const isMomentKnown = !isDeletedInPast || deletion !== undefined;
  const workload = `${reference.namespace}/${objectName(reference)}`;
  return (
    <>
      {isLive && !isStale && !isDeleted && kind && <Writes kind={kind} object={object} />}
      {(at || isDeleted) && isMomentKnown && (
        <RestoreButton
          variant="primary"
          object={reference}
          resource={kind?.id ?? reference.kind}
          at={isDeletedInPast ? deletion && momentBefore(deletion) : at}
        />
      )}
      {hasTimeline && (
        <IconButton
          variant="plain"
          label="Show the timeline"
          icon={ChartNoAxesGantt}
          onPress={() => navigate({ to: "/timeline", search: keepScope({ workload }) })}
        />
      )}
    </>
  );
}

function Writes({ kind, object }: { kind: Kind; object: KubeObject }) {
  const { namespace, name } = object.metadata;
  const target = { resource: kind.id, namespace, name };
  const rolls = isKind(object, "Deployment", "StatefulSet", "DaemonSet");
  const scales = kind.subresources.includes("scale");
  const forecasts = { verb: "create", resource: "forecasts.history.rutter.dev" };
  const mayEdit = useMay(kind.verbs.includes("update") && { ...target, verb: "update" });
  const mayScale = useMay(scales && { ...target, verb: "patch", subresource: "scale" });
  const mayRestart = useMay(rolls && { ...target, verb: "patch" });
  const mayCordon = useMay(isKind(object, "Node") && { ...target, verb: "patch" });
  const mayForecast = useMay(isKind(object, "Node") && forecasts);
  const mayDelete = useMay(kind.verbs.includes("delete") && { ...target, verb: "delete" });
  const open = (type: ObjectAction["type"]) => () => openAction.set({ type, kind, object });
  return (
    <>
      {mayEdit && (
        <Button icon={Pencil} onPress={open("edit")}>
          Edit
        </Button>
      )}
      {mayScale && (
        <Button icon={Scaling} onPress={open("scale")}>
          Scale
        </Button>
      )}
      {mayRestart && (
        <Button icon={RotateCw} onPress={open("restart")}>
          Restart
        </Button>
      )}
      {mayCordon && (
        <Button icon={Ban} onPress={open("cordon")}>
          {object.spec?.unschedulable ? "Uncordon" : "Cordon"}
        </Button>
      )}
      {mayForecast && (
        <Button icon={Telescope} onPress={open("drain")}>
          Forecast a drain
        </Button>
      )}
      {mayDelete && (
        <IconButton variant="plain" label="Delete" icon={Trash2} onPress={open("delete")} />
      )}
    </>
  );
}
