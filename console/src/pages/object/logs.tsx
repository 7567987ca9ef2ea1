// The tab Logs: follows the output of a container.
import { ScrollText } from "lucide-react";
import { useEffect, useLayoutEffect, useRef, useState } from "react";
import { hasCode, send } from "../../api/client";
import { SECOND, commandLine } from "../../model/format";
import { Switch } from "../../ui/inputs";
import { Toolbar } from "../../ui/layout";
import { Notice, Pending } from "../../ui/notices";
import { useContainerChoice, type Target } from "./container-choice";
import type { Subject } from "./object";

const TAIL_LINES = 1_000;
const KEPT_CHARACTERS = 300_000;
/** The output ends with its container, which may be started again. */
const REOPEN_MS = 5 * SECOND;
const TERMINAL_CODES = /\x1b\[[0-9;?]*[a-zA-Z]/g;

export default function Logs({ object }: Subject) {
  const { target, controls, notice } = useContainerChoice(object);
  const [previous, setPrevious] = useState(false);
  if (!target) return notice;
  const { namespace, pod, container } = target;
  return (
    <>
      <Toolbar>
        {controls}
        <Switch isSelected={previous} onChange={setPrevious}>
          Previous run
        </Switch>
        <code className="ml-auto truncate text-muted">
          {commandLine("kubectl logs", namespace, pod, "-c", container, previous ? "-p" : "-f")}
        </code>
      </Toolbar>
      <Output key={`${pod} ${container} ${previous}`} target={target} previous={previous} />
    </>
  );
}

function Output({ target, previous }: { target: Target; previous: boolean }) {
  const { text, error } = useOutput(target, previous);
  const scroller = useRef<HTMLDivElement>(null);
  const isAtEnd = useRef(true);
  useLayoutEffect(() => {
    if (isAtEnd.current) scroller.current?.scrollTo(0, scroller.current.scrollHeight);
  }, [text]);

  if (text === "" || (!text && hasCode(error, 400))) {
    return (
      <Notice icon={ScrollText} title="No output yet">
        It appears here as soon as the container writes.{" "}
        <code className="mt-2 block">{error?.message}</code>
      </Notice>
    );
  }
  if (!text) return <Pending error={error} />;
  return (
    <div
      ref={scroller}
      role="log"
      aria-label="Output"
      tabIndex={0}
      onScroll={({ currentTarget: { scrollTop, clientHeight, scrollHeight } }) => {
        isAtEnd.current = scrollHeight - scrollTop - clientHeight < 8;
      }}
      className="min-h-0 flex-1 overflow-y-auto bg-inset px-4 py-3"
    >
      <pre className="wrap-anywhere whitespace-pre-wrap">{text.replace(TERMINAL_CODES, "")}</pre>
    </div>
  );
}

function useOutput({ path, container }: Target, previous: boolean) {
  const [state, setState] = useState<{ text?: string; error?: Error }>({});
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const read = async () => {
      const query = { container, previous, follow: !previous, tailLines: TAIL_LINES };
      const response = await send(`${path}/log`, { query, accept: "*/*", signal });
      const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
      setState((old) => ({ text: old.text ?? "" }));
      let text = "";
      for (let part = await reader?.read(); part?.value; part = await reader?.read()) {
        text = (text + part.value).slice(-KEPT_CHARACTERS);
        setState({ text });
      }
    };
    const follow = async () => {
      // An unattended tab asks less and less often for the output of a finished container.
      for (let pause = REOPEN_MS; !signal.aborted; pause = Math.min(pause * 1.5, 12 * REOPEN_MS)) {
        await read().catch((error) => setState((old) => ({ ...old, error })));
        await new Promise((resolve) => setTimeout(resolve, pause));
      }
    };
    void follow();
    return () => controller.abort();
  }, [path, container, previous]);
  return state;
}
