// Buttons and switches: React Aria's, with the console's look.
import clsx from "clsx";
import type { LucideIcon } from "lucide-react";
import type { ReactNode } from "react";
import * as aria from "react-aria-components";

const VARIANTS = {
  primary: "bg-solid text-white outline-offset-2 hover:brightness-110",
  plain: "border border-edge bg-raised hover:bg-hover",
  quiet: "text-muted hover:bg-hover hover:text-text",
};

export interface ButtonProps extends Omit<aria.ButtonProps, "className" | "children"> {
  variant?: keyof typeof VARIANTS;
  icon?: LucideIcon;
  className?: string;
  children?: ReactNode;
}

export function buttonClass(variant: keyof typeof VARIANTS = "plain"): string {
  return clsx(
    "inline-flex h-7 shrink-0 items-center justify-center gap-1.5 rounded-md font-medium",
    "whitespace-nowrap disabled:pointer-events-none disabled:opacity-50",
    VARIANTS[variant],
  );
}

export function Button({ variant, icon: Icon, className, children, ...props }: ButtonProps) {
  return (
    <aria.Button
      {...props}
      className={clsx(buttonClass(variant), children ? "px-2.5" : "w-7", className)}
    >
      {Icon && <Icon />}
      {children}
    </aria.Button>
  );
}

/** A button that has only an icon, and its label as a tooltip. */
export function IconButton({
  label,
  keys,
  ...props
}: ButtonProps & { label: string; keys?: string }) {
  return (
    <aria.TooltipTrigger delay={400}>
      <Button variant="quiet" aria-label={label} {...props} />
      <aria.Tooltip offset={6} className="overlay flex items-center gap-2 px-2 py-1 text-xs">
        {label}
        {keys && <Key>{keys}</Key>}
      </aria.Tooltip>
    </aria.TooltipTrigger>
  );
}

export function Key({ children }: { children: string }) {
  return (
    <kbd className="min-w-4.5 rounded border px-1 text-center font-sans text-[11px]/4 text-muted">
      {children}
    </kbd>
  );
}
