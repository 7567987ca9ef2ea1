// A dialog above the page.
import clsx from "clsx";
import type { ReactNode } from "react";
import * as aria from "react-aria-components";

interface ModalProps {
  label: string;
  /** Sets the size and the place. */
  className?: string;
  /** Whether Esc and a click outside close it. */
  isDismissable?: boolean;
  onClose(): void;
  children: ReactNode;
}

export function Modal({ label, className, isDismissable = true, onClose, children }: ModalProps) {
  return (
    <aria.ModalOverlay
      isOpen
      isDismissable={isDismissable}
      isKeyboardDismissDisabled={!isDismissable}
      onOpenChange={onClose}
      className="fixed inset-0 z-40 flex items-start justify-center bg-black/25 p-3 pt-[10vh]
        dark:bg-black/60"
    >
      <aria.Modal className={clsx("overlay flex max-h-full w-full overflow-clip", className)}>
        <aria.Dialog aria-label={label} className="flex min-w-0 flex-1 flex-col outline-none">
          {children}
        </aria.Dialog>
      </aria.Modal>
    </aria.ModalOverlay>
  );
}
