// What surrounds every page: sidebar, header, bands and time bar.
import { Outlet } from "@tanstack/react-router";
import { Suspense, lazy } from "react";
import { openAction } from "../actions/action";
import { useRefresh } from "../api/refresh";
import { useScope } from "../model/scope";
import { useShortcuts } from "../model/shortcuts";
import { Toasts } from "../ui/toasts";
import { ConnectionBand, PastBand } from "./bands";
import { Header } from "./header";
import { openOverlay } from "./overlay";
import { Sidebar } from "./sidebar";
import { TimeBar } from "./time-bar";

const Overlays = lazy(() => import("./overlays"));
const ActionDialog = lazy(() => import("../actions/dialogs"));

export function Frame() {
  const { namespace, isStopped } = useScope();
  const overlay = openOverlay.use();
  const action = openAction.use();
  useRefresh(namespace, !isStopped);
  useShortcuts({
    "Ctrl+k": () => openOverlay.set("palette"),
    "?": () => openOverlay.set("help"),
  });

  return (
    <div className="flex h-dvh">
      <div className="hidden w-55 shrink-0 lg:flex">
        <Sidebar />
      </div>
      <div
        className="flex min-w-0 flex-1 flex-col overflow-clip bg-surface
          lg:my-2 lg:mr-2 lg:rounded-lg lg:border"
      >
        <Header />
        <PastBand />
        <ConnectionBand />
        <main className="flex min-h-0 flex-1 flex-col">
          <Outlet />
        </main>
        <TimeBar />
      </div>
      <Suspense>{overlay && <Overlays overlay={overlay} />}</Suspense>
      <Suspense>{action && <ActionDialog action={action} />}</Suspense>
      <Toasts />
    </div>
  );
}
