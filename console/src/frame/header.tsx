// The breadcrumb, and the button of the palette.
import { Link, useLocation, useParams } from "@tanstack/react-router";
import { Menu, Search } from "lucide-react";
import { useEffect } from "react";
import { findKind, useKinds } from "../api/kinds";
import { keepScope, useScope } from "../model/scope";
import { Button, IconButton, Key } from "../ui/controls";
import { NO_NAMESPACE, toList } from "../ui/links";
import { PAGES } from "./navigation";
import { openOverlay } from "./overlay";

export function Header() {
  const scope = useScope();
  const params = useParams({ strict: false });
  const pathname = useLocation({ select: (location) => location.pathname });
  const kind = findKind(useKinds().data, params.kind ?? "");
  const namespace =
    params.namespace ?? (kind?.namespaced === false ? NO_NAMESPACE : scope.namespace);
  const page = PAGES.find(({ to }) => to === pathname);
  const title = params.name ?? kind?.title ?? params.kind ?? page?.title ?? "Not found";
  useEffect(() => {
    document.title = `${title} · Rutter`;
  }, [title]);

  const separator = (
    <span aria-hidden className="text-edge">
      /
    </span>
  );
  const ns = namespace === NO_NAMESPACE ? undefined : namespace;
  return (
    <header className="flex h-11 shrink-0 items-center gap-2 border-b pr-2 pl-2 lg:pl-4">
      <IconButton
        label="Navigation"
        icon={Menu}
        className="lg:hidden"
        onPress={() => openOverlay.set("navigation")}
      />
      <nav aria-label="Breadcrumb" className="flex min-w-0 flex-1 items-center gap-2 text-muted">
        <Link to="/" search={keepScope(ns ? { ns } : {})} className="truncate hover:text-text">
          {namespace === NO_NAMESPACE ? "Cluster" : (namespace ?? "All namespaces")}
        </Link>
        {separator}
        {params.name && kind && (
          <>
            <Link {...toList(kind.id)} className="truncate hover:text-text">
              {kind.title}
            </Link>
            {separator}
          </>
        )}
        <span className="truncate font-medium text-text">{title}</span>
      </nav>
      <Button
        className="border-line bg-inset pr-1.5 font-normal text-muted sm:w-60"
        onPress={() => openOverlay.set("palette")}
      >
        <Search />
        <span className="flex-1 text-left max-sm:sr-only">Search or jump to</span>
        <Key>Ctrl K</Key>
      </Button>
    </header>
  );
}
