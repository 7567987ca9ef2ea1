// The entry point: finds out how the console is served and who the user is, then shows the pages.
import { QueryClientProvider, useQuery } from "@tanstack/react-query";
import { RouterProvider } from "@tanstack/react-router";
import { createRoot } from "react-dom/client";
import { isRefused, token } from "./api/client";
import { queryClient } from "./api/queries";
import { SessionContext, openSession, readServing, type Serving } from "./api/session";
import { Entrance, RefusedIdentity, SignIn } from "./frame/sign-in";
import { router } from "./router";
import "./styles.css";
import { Failure } from "./ui/notices";

function Console() {
  const { data: serving, error } = useQuery({ queryKey: ["serving"], queryFn: readServing });
  const bearer = token.use();
  const wasRefused = isRefused.use();
  if (!serving) return <Waiting error={error} />;
  if (serving.mode === "member" && (!bearer || wasRefused)) {
    return <SignIn wasRefused={wasRefused} />;
  }
  return wasRefused ? <RefusedIdentity /> : <Pages serving={serving} />;
}

function Pages({ serving }: { serving: Serving }) {
  const { data, error } = useQuery({ queryKey: ["session"], queryFn: () => openSession(serving) });
  if (!data) return <Waiting error={error} />;
  return (
    <SessionContext value={data}>
      <RouterProvider router={router} />
    </SessionContext>
  );
}

function Waiting({ error }: { error: Error | null }) {
  if (!error) return null;
  return (
    <Entrance>
      <Failure error={error} />
    </Entrance>
  );
}

createRoot(document.getElementById("root") as HTMLElement).render(
  <QueryClientProvider client={queryClient}>
    <Console />
  </QueryClientProvider>,
);
