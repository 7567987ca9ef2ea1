// The dialog that all actions share: what would happen, the command line, and a button.
import { useMutation } from "@tanstack/react-query";
import { useEffect, useRef, type KeyboardEvent, type ReactNode } from "react";
import { refreshPresent } from "../api/queries";
import type { Health } from "../model/health";
import { Command } from "../ui/command";
import { Button } from "../ui/controls";
import { HealthIcon } from "../ui/health";
import { Modal } from "../ui/modal";
import { Sentence } from "../ui/sentence";
import { showToast } from "../ui/toasts";
import { closeAction } from "./action";

/** The message after a write; a text is good news. Without a message, the dialog stays open. */
export type Result = string | Health | undefined;

interface ConfirmationProps {
  title: string;
  command: string;
  /** The text of the button. Without it, the dialog only informs. */
  verb?: string;
  /** Without it, the button is disabled. */
  write?(): Promise<Result>;
  /** An editor fills the dialog, and only a button discards its changes. */
  isEditor?: boolean;
  /** Further controls beside the buttons. */
  options?: ReactNode;
  children: ReactNode;
}

export function Confirmation(props: ConfirmationProps) {
  const { title, command, verb, write, isEditor, options, children } = props;
  const hasChanges = Boolean(isEditor && write);
  useWarningBeforeUnload(hasChanges);

  // `isPending` changes only with a later render, which a double click does not wait for.
  const isWriting = useRef(false);
  const writing = useMutation({
    mutationFn: (run: () => Promise<Result>) => run(),
    onSuccess(result) {
      if (result === undefined) return;
      closeAction();
      showToast(typeof result === "string" ? { level: "good", text: result } : result);
    },
    onSettled(result) {
      isWriting.current = result !== undefined;
      // A request whose answer was lost may have written too.
      void refreshPresent();
    },
  });
  const confirm = () => {
    if (!write || isWriting.current) return;
    isWriting.current = true;
    writing.mutate(write);
  };
  const confirmOnEnter = ({ key, target }: KeyboardEvent) => {
    const isInField = target instanceof HTMLInputElement && target.type === "text";
    if (key === "Enter" && isInField) confirm();
  };

  return (
    <Modal
      label={title}
      className={isEditor ? "h-full max-w-4xl" : "max-w-xl"}
      isDismissable={!hasChanges}
      onClose={closeAction}
    >
      <h2 className="border-b px-4 py-3 text-[14px] font-semibold wrap-anywhere">{title}</h2>
      {isEditor ? (
        children
      ) : (
        <div
          role="group"
          aria-label="Effects"
          tabIndex={0}
          onKeyDownCapture={confirmOnEnter}
          className="space-y-3 overflow-y-auto p-4 wrap-anywhere"
        >
          {children}
        </div>
      )}
      <div className="space-y-3 border-t p-4">
        {writing.error && (
          <div className="max-h-48 overflow-y-auto whitespace-pre-line">
            <Problem>
              <Sentence text={writing.error.message} />
            </Problem>
          </div>
        )}
        {command && (
          <div className="max-h-48 overflow-y-auto">
            <Command line={command} />
          </div>
        )}
        <div className="flex items-center gap-2">
          <div className="mr-auto">{options}</div>
          <Button onPress={closeAction}>{verb ? "Cancel" : "Close"}</Button>
          {verb && (
            <Button
              variant="primary"
              isDisabled={!write}
              isPending={writing.isPending}
              // The second click of a double click has not read what the first one has shown.
              onClick={({ detail }) => detail < 2 && confirm()}
            >
              {verb}
            </Button>
          )}
        </div>
      </div>
    </Modal>
  );
}

export function Problem({ children }: { children: ReactNode }) {
  return (
    <p role="alert" className="tinted flex gap-2 rounded-md px-2.5 py-1.5 wrap-anywhere text-bad">
      <HealthIcon level="bad" className="mt-0.75" />
      <span className="min-w-0">{children}</span>
    </p>
  );
}

/** Returns the message of a write about which the server may have warned. */
export function withWarnings(text: string, warnings: string[]): Result {
  return warnings.length > 0 ? { level: "warn", text: [text, ...warnings].join("; ") } : text;
}

/** Makes the browser ask before it reloads or closes the tab. */
function useWarningBeforeUnload(hasChanges: boolean) {
  useEffect(() => {
    if (!hasChanges) return;
    const warn = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, [hasChanges]);
}
