// The pages and their addresses. Each page but the first is loaded on demand.
import {
  Link,
  createHashHistory,
  createRootRoute,
  createRoute,
  createRouter,
  lazyRouteComponent,
  type RouteComponent,
} from "@tanstack/react-router";
import { SearchX } from "lucide-react";
import { Frame } from "./frame/frame";
import { whenConnected } from "./model/on-demand";
import { parseSearch, stringifySearch, type SearchParameters } from "./model/scope";
import { Overview } from "./pages/overview/overview";
import { buttonClass } from "./ui/controls";
import { Failure, Notice } from "./ui/notices";

const root = createRootRoute({
  component: Frame,
  validateSearch: (search): SearchParameters => search,
});

function page<Path extends string>(path: Path, component: RouteComponent) {
  return createRoute({ getParentRoute: () => root, path, component });
}

function lazyPage<Path extends string, Name extends string>(
  path: Path,
  load: () => Promise<Record<NoInfer<Name>, RouteComponent>>,
  name: Name,
) {
  return page(
    path,
    lazyRouteComponent(whenConnected(async () => ({ default: (await load())[name] }))),
  );
}

const routeTree = root.addChildren([
  page("/", Overview),
  lazyPage("/timeline", () => import("./pages/timeline/timeline"), "Timeline"),
  lazyPage("/changes", () => import("./pages/changes"), "Changes"),
  lazyPage("/compare", () => import("./pages/compare"), "Compare"),
  lazyPage("/deleted", () => import("./pages/deleted"), "Deleted"),
  lazyPage("/kinds/$kind", () => import("./pages/list/list"), "List"),
  lazyPage("/objects/$kind/$namespace/$name", () => import("./pages/object/object"), "ObjectPage"),
]);

export const router = createRouter({
  routeTree,
  history: createHashHistory(),
  parseSearch,
  stringifySearch,
  defaultPreload: "intent",
  defaultStructuralSharing: true,
  defaultErrorComponent: ({ error }) => <Failure error={error as Error} />,
  defaultNotFoundComponent: NoPage,
});

function NoPage() {
  const overview = (
    <Link to="/" className={`${buttonClass()} px-2.5`}>
      Open the overview
    </Link>
  );
  return (
    <Notice icon={SearchX} title="There is no such page" action={overview}>
      Check the address, or choose a page on the left.
    </Notice>
  );
}

declare module "@tanstack/react-router" {
  interface Register {
    router: typeof router;
  }
}
