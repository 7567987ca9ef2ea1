// The parts from which pages are built.
import clsx from "clsx";
import type { ReactNode } from "react";
import { useNow } from "../api/session";
import { MINUTE, ago, dateAndClock } from "../model/format";

interface PageProps {
  title: string;
  description: ReactNode;
  actions?: ReactNode;
  children: ReactNode;
}

/** A page that scrolls as a whole. */
export function Page({ title, description, actions, children }: PageProps) {
  return (
    <Scroller label={title}>
      <div className="mx-auto flex max-w-300 flex-col gap-4 p-4 md:px-6 md:py-5">
        <div className="flex flex-wrap items-end justify-between gap-3">
          <div>
            <h1 className="text-lg font-semibold tracking-tight">{title}</h1>
            <p className="text-muted [&_code]:inline-block">{description}</p>
          </div>
          <div
            className="flex max-w-full grow flex-wrap items-center gap-3 empty:hidden
            md:justify-end"
          >
            {actions}
          </div>
        </div>
        {children}
      </div>
    </Scroller>
  );
}

/** Fills its parent, and can be scrolled by keyboard. */
export function Scroller({ label, children }: { label: string; children: ReactNode }) {
  return (
    <div
      role="group"
      aria-label={label}
      tabIndex={0}
      className="@container relative min-h-0 flex-1 overflow-auto"
    >
      {children}
    </div>
  );
}

interface CardProps {
  title: string;
  /** Follows the title. */
  detail?: ReactNode;
  actions?: ReactNode;
  children: ReactNode;
}

export function Card({ title, detail, actions, children }: CardProps) {
  return (
    <section aria-label={title} className="min-w-0 overflow-clip rounded-md border">
      <div className="flex h-9 items-center gap-2 border-b bg-inset px-3">
        <h2 className="font-medium whitespace-nowrap">{title}</h2>
        <span className="mr-auto truncate text-muted tabular-nums">{detail}</span>
        {actions}
      </div>
      {children}
    </section>
  );
}

export function Toolbar({ children }: { children: ReactNode }) {
  return (
    <div className="flex min-h-11 shrink-0 flex-wrap items-center gap-3 border-b px-4 py-2">
      {children}
    </div>
  );
}

export function Tag({ children, className }: { children: ReactNode; className?: string }) {
  return (
    <span className={clsx("shrink-0 rounded bg-hover px-1.5 text-xs/5 text-muted", className)}>
      {children}
    </span>
  );
}

export function Ago({ time }: { time: string | number }) {
  const then = new Date(time).getTime();
  const now = useNow(MINUTE / 4);
  if (Number.isNaN(then)) return null;
  return (
    <time title={dateAndClock(then)} className="shrink-0 text-xs/5 whitespace-nowrap text-muted">
      {ago(now - then)}
    </time>
  );
}

/** The first letter of the user who acted. */
export function Avatar({ who }: { who: string }) {
  return (
    <span
      aria-hidden
      className="tinted grid size-5 shrink-0 place-items-center rounded-full text-[10px]/none
        font-semibold text-accent uppercase"
    >
      {who.split(/[ /:]/).at(-1)?.[0]}
    </span>
  );
}
