// What surrounds every page: sidebar, header, bands and time bar.
import { Outlet } from "@tanstack/react-router";
import { Suspense } from "react";
import { openAction } from "../actions/action";
import { useRefresh } from "../api/refresh";
import { onDemand } from "../model/on-demand";
import { useScope } from "../model/scope";
import { useShortcuts } from "../model/shortcuts";
import { useIsPageStale } from "../model/stale";
import { useMomentError } from "../model/travel";
import { MomentFailure } from "../ui/notices";
import { Toasts } from "../ui/toasts";
import { ConnectionBand, GapsBand, PastBand, RecordingBand } from "./bands";
import { Header } from "./header";
import { openOverlay } from "./overlay";
import { Sidebar } from "./sidebar";
import { TimeBar } from "./time-bar";

const Overlays = onDemand(() => import("./overlays"));
const ActionDialog = onDemand(() => import("../actions/dialogs"));

export function Frame() {
  const { namespace, isStopped } = useScope();
  const momentError = useMomentError();
  const overlay = openOverlay.use();
  const action = openAction.use();
  const isStale = useIsPageStale();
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
        <RecordingBand />
        {!momentError && <PastBand />}
        <ConnectionBand />
        <GapsBand />
        <main
          aria-busy={isStale}
          className="flex min-h-0 flex-1 flex-col aria-busy:opacity-50 aria-busy:transition-opacity
            aria-busy:delay-150"
        >
          {momentError ? <MomentFailure error={momentError} /> : <Outlet />}
        </main>
        <TimeBar />
      </div>
      <Suspense>{overlay && <Overlays overlay={overlay} />}</Suspense>
      <Suspense>{action && <ActionDialog action={action} />}</Suspense>
      <Toasts />
    </div>
  );
}
