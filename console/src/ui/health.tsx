// Green, amber and red mean health, and always come with an icon.
import clsx from "clsx";
import { CircleCheck, CircleDashed, CircleX, TriangleAlert } from "lucide-react";
import type { Health, Level } from "../model/health";

const ICONS = { good: CircleCheck, warn: TriangleAlert, bad: CircleX, idle: CircleDashed };

export const LEVEL_COLOURS: Record<Level, string> = {
  good: "text-good",
  warn: "text-warn",
  bad: "text-bad",
  idle: "text-muted",
};

export function HealthIcon({ level, className }: { level: Level; className?: string }) {
  const Icon = ICONS[level];
  return <Icon className={clsx(LEVEL_COLOURS[level], className)} />;
}

export function HealthLabel({ level, text }: Health) {
  const isProblem = level === "bad" || level === "warn";
  return (
    <span className={clsx("flex min-w-0 items-center gap-1.5", isProblem && LEVEL_COLOURS[level])}>
      <HealthIcon level={level} />
      <span className="truncate tabular-nums">{text}</span>
    </span>
  );
}

export function HealthBadge({ level, text }: Health) {
  return (
    <span
      className={clsx(
        "tinted inline-flex h-5.5 shrink-0 items-center gap-1 rounded-full pr-2 pl-1.5",
        "text-xs font-medium",
        LEVEL_COLOURS[level],
      )}
    >
      <HealthIcon level={level} />
      {text}
    </span>
  );
}
