// Short messages about what has just happened.
import { X } from "lucide-react";
import * as aria from "react-aria-components";
import type { Health } from "../model/health";
import { Button } from "./controls";
import { HealthIcon } from "./health";
import { Sentence } from "./sentence";

const TOAST_MS = 8_000;
const queue = new aria.UNSTABLE_ToastQueue<Health>({ maxVisibleToasts: 3 });

export function showToast(message: Health) {
  queue.add(message, { timeout: TOAST_MS });
}

export function Toasts() {
  return (
    <aria.UNSTABLE_ToastRegion queue={queue} className="fixed right-5 bottom-20 z-50 space-y-2">
      {({ toast }) => (
        <aria.UNSTABLE_Toast toast={toast} className="overlay flex max-w-sm gap-2 p-1.5 pl-3">
          <HealthIcon level={toast.content.level} className="mt-1.75" />
          <aria.UNSTABLE_ToastContent className="min-w-0 flex-1 py-1 wrap-anywhere">
            <aria.Text slot="title">
              <Sentence text={toast.content.text} />
            </aria.Text>
          </aria.UNSTABLE_ToastContent>
          <Button slot="close" variant="quiet" icon={X} />
        </aria.UNSTABLE_Toast>
      )}
    </aria.UNSTABLE_ToastRegion>
  );
}
