// The screens before a session exists.
import { KeyRound } from "lucide-react";
import { useState, type ReactNode } from "react";
import { closeAction } from "../actions/action";
import { setToken } from "../api/client";
import { queryClient } from "../api/queries";
import logo from "../logo.svg";
import { Command } from "../ui/command";
import { Button } from "../ui/controls";
import { HealthIcon } from "../ui/health";
import { Notice } from "../ui/notices";

export function Entrance({ children }: { children: ReactNode }) {
  return (
    <main className="flex min-h-dvh flex-col items-center justify-center gap-5 p-4 pb-24">
      <h1 className="flex items-center gap-2.5 text-lg font-semibold tracking-tight">
        <img src={logo} alt="" className="size-7" />
        Rutter
      </h1>
      <div className="w-full max-w-105 rounded-lg border bg-surface">{children}</div>
    </main>
  );
}

/** Forgets all that the previous user has read. */
export function changeUser(token: string | null) {
  queryClient.removeQueries({ predicate: ({ queryKey }) => queryKey[0] !== "serving" });
  closeAction();
  setToken(token);
}

export function SignIn({ wasRefused }: { wasRefused: boolean }) {
  const [text, setText] = useState("");
  return (
    <Entrance>
      <form
        className="flex flex-col gap-3 p-5"
        onSubmit={(event) => {
          event.preventDefault();
          changeUser(text.trim());
        }}
      >
        {wasRefused && (
          <p role="alert" className="tinted flex gap-2 rounded-md px-2.5 py-1.5 text-warn">
            <HealthIcon level="warn" className="mt-0.75" />
            The token has expired or is invalid. Paste a new one.
          </p>
        )}
        <label className="flex flex-col gap-1.5 font-medium">
          Bearer token
          <input
            type="password"
            autoFocus
            required
            autoComplete="off"
            pattern="\s*[!-~]+\s*"
            value={text}
            onChange={(event) => setText(event.target.value)}
            className="field h-8 font-mono font-normal"
          />
        </label>
        <Button type="submit" variant="primary" className="h-8">
          Sign in
        </Button>
        <p className="text-muted">Only this tab keeps the token. To get one:</p>
        <Command line="kubectl create token SERVICE_ACCOUNT" />
        <p className="text-muted">Or open the console with the identity of your kubeconfig:</p>
        <Command line="rutter console" />
      </form>
    </Entrance>
  );
}

export function RefusedIdentity() {
  const reload = <Button onPress={() => location.reload()}>Try again</Button>;
  return (
    <Entrance>
      <Notice icon={KeyRound} title="The cluster refuses your identity" action={reload}>
        It may have expired. Renew your kubeconfig, and run <code>rutter console</code> again.
      </Notice>
    </Entrance>
  );
}
