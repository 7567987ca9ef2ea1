// The bands above a page: a moment of the past, a lost connection, a recording and its gaps.
import { Link, useLocation } from "@tanstack/react-router";
import { History, Videotape } from "lucide-react";
import { RestoreButton } from "../actions/buttons";
import { isConnected, recordingGaps } from "../api/client";
import { useMoment } from "../api/history";
import { useSession } from "../api/session";
import { dateAndClock } from "../model/format";
import { keepScope, useScope } from "../model/scope";
import { useTravel } from "../model/travel";
import { Button, Key, buttonClass } from "../ui/controls";
import { HealthIcon } from "../ui/health";
import { Sentence } from "../ui/sentence";

const BAND = "tinted flex shrink-0 flex-wrap items-center gap-x-2 gap-y-1 border-x-0! border-t-0!";

export function PastBand() {
  const { at, namespace, isStopped } = useScope();
  const { data: moment } = useMoment(at, namespace);
  const isComparing = useLocation({ select: ({ pathname }) => pathname === "/compare" });
  const travel = useTravel();
  if (!at) return null;
  return (
    <section aria-label="The past" className={`${BAND} py-1.5 pr-2 pl-4 text-past`}>
      <History />
      <p role="status" className="mr-auto tabular-nums">
        <span className="font-medium">
          The cluster as it was{moment && ` on ${dateAndClock(moment.time)}`}
        </span>
        <span className="ml-2 whitespace-nowrap">revision {at}</span>
      </p>
      <div className="flex flex-wrap gap-2 text-text">
        {namespace && (
          <RestoreButton
            object={{ kind: "namespace", name: namespace }}
            resource="namespaces"
            at={at}
          >
            Restore namespace
          </RestoreButton>
        )}
        {!isComparing && (
          <Link
            to="/compare"
            search={keepScope({ from: at, at: undefined })}
            className={`${buttonClass()} px-2.5`}
          >
            Compare with {isStopped ? "the end" : "now"}
          </Link>
        )}
        <Button className="pr-1.5" onPress={travel.toNow}>
          Back to {isStopped ? "the end" : "now"} <Key>N</Key>
        </Button>
      </div>
    </section>
  );
}

export function ConnectionBand() {
  const { mode } = useSession();
  if (isConnected.use()) return null;
  return (
    <section aria-label="Connection" className={`${BAND} px-4 py-2 text-warn`}>
      <HealthIcon level="warn" />
      <p role="alert" className="flex-1">
        <span className="font-medium">Disconnected.</span> The page may be out of date, and
        reconnects by itself. If this lasts,{" "}
        {mode === "member"
          ? "open the console of another member."
          : "check the cluster, or run rutter console again and open its new URL."}
      </p>
    </section>
  );
}

export function RecordingBand() {
  const { recording, mode } = useSession();
  if (!recording) return null;
  return (
    <section aria-label="Recording" className={`${BAND} px-4 py-2 text-muted`}>
      <Videotape />
      <p className="flex-1">
        <span className="font-medium text-text">
          A recording of {recording.context ?? "another cluster"}
          {mode === "stopped" ? "" : ", which is still growing"}.
        </span>{" "}
        Nothing here changes that cluster. Undo and Restore show the commands that would.
      </p>
    </section>
  );
}

export function GapsBand() {
  const gaps = recordingGaps.use();
  if (!gaps) return null;
  return (
    <section aria-label="Gaps" className={`${BAND} px-4 py-2 text-warn`}>
      <HealthIcon level="warn" />
      <p className="flex-1">
        <Sentence text={gaps} />
      </p>
    </section>
  );
}
