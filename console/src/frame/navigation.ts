// The pages and the kinds that the sidebar, the header and the palette name.
import * as icons from "lucide-react";

export const PAGES = [
  { to: "/", title: "Overview", icon: icons.LayoutGrid },
  { to: "/timeline", title: "Timeline", icon: icons.ChartNoAxesGantt },
  { to: "/changes", title: "Changes", icon: icons.History },
  { to: "/compare", title: "Compare", icon: icons.GitCompareArrows },
  { to: "/deleted", title: "Deleted", icon: icons.Trash2 },
] as const;

/** The usual kinds by id. The sidebar lists all others by their API group. */
export const USUAL_KINDS: Record<string, Record<string, icons.LucideIcon>> = {
  Workloads: {
    pods: icons.Box,
    "deployments.apps": icons.Layers,
    "statefulsets.apps": icons.Database,
    "daemonsets.apps": icons.Grid2x2,
    "jobs.batch": icons.SquareCheck,
    "cronjobs.batch": icons.CalendarClock,
  },
  Network: {
    services: icons.Network,
    "ingresses.networking.k8s.io": icons.Globe,
  },
  Data: {
    configmaps: icons.FileText,
    secrets: icons.KeyRound,
    persistentvolumeclaims: icons.HardDrive,
  },
  Cluster: {
    nodes: icons.Server,
    namespaces: icons.Folder,
    events: icons.Activity,
  },
};

const ICONS = new Map(Object.values(USUAL_KINDS).flatMap(Object.entries));

export function isUsual(id: string): boolean {
  return ICONS.has(id);
}

export function iconOf(id: string | undefined): icons.LucideIcon {
  return ICONS.get(id ?? "") ?? icons.Shapes;
}
