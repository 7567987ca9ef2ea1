// What a page shows while it loads, and if it is empty or has failed. Each says what to do.
import { Link } from "@tanstack/react-router";
import {
  CircleAlert,
  ClockAlert,
  Info,
  Lock,
  SearchX,
  Unplug,
  type LucideIcon,
} from "lucide-react";
import type { ReactNode } from "react";
import { hasCode, isTransient } from "../api/client";
import { Button, buttonClass } from "./controls";
import { Sentence } from "./sentence";

interface NoticeProps {
  icon: LucideIcon;
  title: string;
  children: ReactNode;
  action?: ReactNode;
}

export function Notice({ icon: Icon, title, children, action }: NoticeProps) {
  return (
    <div className="m-auto flex max-w-lg flex-col items-center gap-1 px-4 py-10 text-center">
      <span className="mb-2 grid size-9 place-items-center rounded-lg border bg-inset text-muted">
        <Icon className="size-4!" />
      </span>
      <p className="font-medium wrap-anywhere">{title}</p>
      <div className="text-balance wrap-anywhere text-muted">{children}</div>
      {action && <div className="mt-3 flex max-w-full gap-2">{action}</div>}
    </div>
  );
}

export function Failure({ error }: { error: Error }) {
  const detail = <Detail error={error} />;
  if (hasCode(error, 403)) {
    return (
      <Notice icon={Lock} title="You may not read this">
        Choose another namespace, or ask an administrator for a role that allows it. {detail}
      </Notice>
    );
  }
  if (hasCode(error, 410)) {
    return (
      <Notice icon={ClockAlert} title="This moment is no longer kept" action={<NowLink />}>
        Choose a later moment on the time bar. {detail}
      </Notice>
    );
  }
  if (hasCode(error, 404)) {
    return (
      <Notice icon={SearchX} title="Not found">
        Check the name and the namespace, or choose another moment. {detail}
      </Notice>
    );
  }
  if (isTransient(error)) {
    return (
      <Notice icon={Unplug} title="No answer yet">
        The console keeps trying. If this lasts, run <code>rutter status</code>. {detail}
      </Notice>
    );
  }
  const reload = <Button onPress={() => location.reload()}>Reload</Button>;
  return (
    <Notice icon={CircleAlert} title="This cannot be shown" action={reload}>
      Check the page's address, or reload it. {detail}
    </Notice>
  );
}

/** The server's own words, below the console's advice. */
export function Detail({ error }: { error: Error }) {
  return (
    <span className="mt-2 block font-mono text-xs/5">
      <Sentence text={error.message} />
    </span>
  );
}

/** The server refuses a revision in the future with 400. */
export function MomentFailure({ error }: { error: Error }) {
  if (!hasCode(error, 400)) return <Failure error={error} />;
  return (
    <Notice icon={ClockAlert} title="There is no such moment" action={<NowLink />}>
      Choose another one on the time bar. <Detail error={error} />
    </Notice>
  );
}

/** Stands for data that has not arrived: an error if there is one, or else grey lines. */
export function Pending({ error }: { error?: Error | null }) {
  if (error) return <Failure error={error} />;
  return (
    <div role="status" aria-label="Loading" className="space-y-4 p-4 motion-safe:animate-pulse">
      {["w-2/5", "w-3/5", "w-1/3"].map((width) => (
        <div key={width} className={`h-3 rounded bg-hover ${width}`} />
      ))}
    </div>
  );
}

/** Says what a list or a chart leaves out. */
export function Omission({
  children,
  className = "",
}: {
  children: ReactNode;
  className?: string;
}) {
  return (
    <p role="note" className={`flex gap-1.5 text-xs/5 text-muted ${className}`}>
      <Info className="mt-1 size-3!" />
      <span className="min-w-0">
        {typeof children === "string" ? <Sentence text={children} /> : children}
      </span>
    </p>
  );
}

interface Pages {
  hasNextPage: boolean;
  isFetchingNextPage: boolean;
  fetchNextPage(): unknown;
}

export function MoreButton({ pages }: { pages: Pages }) {
  if (!pages.hasNextPage) return null;
  return (
    <Button
      variant="quiet"
      className="w-full"
      isPending={pages.isFetchingNextPage}
      onPress={() => pages.fetchNextPage()}
    >
      Show more
    </Button>
  );
}

function NowLink() {
  return (
    <Link
      to="."
      search={(old) => ({ ...old, at: undefined, from: undefined })}
      className={`${buttonClass()} px-2.5`}
    >
      Back to now
    </Link>
  );
}
