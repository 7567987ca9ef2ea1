// The dialog that all actions share: what would happen, the command line, and a button.
import { useMutation } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { refreshPresent } from "../api/queries";
import { Command } from "../ui/command";
import { Button } from "../ui/controls";
import { HealthIcon } from "../ui/health";
import { Modal } from "../ui/modal";
import { showToast } from "../ui/toasts";
import { closeAction } from "./action";

interface ConfirmationProps {
  title: string;
  command: string;
  /** The text of the button. Without it, the dialog only informs. */
  verb?: string;
  /** Writes, and returns a sentence about the result. Without it, the button is disabled. */
  write?(): Promise<string>;
  /** An editor fills the dialog, and only a button discards its changes. */
  isEditor?: boolean;
  /** Further controls beside the buttons. */
  options?: ReactNode;
  children: ReactNode;
}

export function Confirmation(props: ConfirmationProps) {
  const { title, command, verb, write, isEditor, options, children } = props;
  const writing = useMutation({
    mutationFn: (run: () => Promise<string>) => run(),
    onSuccess(text) {
      closeAction();
      showToast({ level: "good", text });
      void refreshPresent();
    },
  });
  return (
    <Modal
      label={title}
      className={isEditor ? "h-full max-w-4xl" : "max-w-xl"}
      isDismissable={!(isEditor && write)}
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
          className="space-y-3 overflow-y-auto p-4 wrap-anywhere"
        >
          {children}
        </div>
      )}
      <div className="space-y-3 border-t p-4">
        {writing.error && <Problem>{writing.error.message}</Problem>}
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
              onPress={() => write && writing.mutate(write)}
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
      {children}
    </p>
  );
}
