// A part that is rendered only after the user has opened it.
import { ChevronRight } from "lucide-react";
import type { ReactNode } from "react";
import * as aria from "react-aria-components";

interface FoldProps {
  title: string;
  icon?: ReactNode;
  children: ReactNode;
}

export function Fold({ title, icon, children }: FoldProps) {
  return (
    <aria.Disclosure>
      {({ isExpanded }) => (
        <>
          <aria.Button
            slot="trigger"
            className="-ml-1 flex h-6 max-w-full items-center gap-1 rounded pr-1 text-xs text-muted
              hover:text-text"
          >
            <ChevronRight className={isExpanded ? "rotate-90" : ""} />
            {icon}
            <span className="truncate">{title}</span>
          </aria.Button>
          <aria.DisclosurePanel>{isExpanded && children}</aria.DisclosurePanel>
        </>
      )}
    </aria.Disclosure>
  );
}
