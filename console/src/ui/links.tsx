// Links that keep the namespace and the moment.
import { Link, linkOptions } from "@tanstack/react-router";
import clsx from "clsx";
import type { ReactNode } from "react";
import type { Reference } from "../api/objects";
import { keepScope, type SearchParameters } from "../model/scope";

/** Stands in a path for the namespace of an object that has none. */
export const NO_NAMESPACE = "-";

export function toObject({ kind, namespace, name }: Reference, search?: SearchParameters) {
  return linkOptions({
    to: "/objects/$kind/$namespace/$name",
    params: { kind, name, namespace: namespace ?? NO_NAMESPACE },
    search: keepScope(search),
  });
}

export function toList(kind: string) {
  return linkOptions({ to: "/kinds/$kind", params: { kind }, search: keepScope() });
}

interface ObjectLinkProps {
  to: Reference;
  search?: SearchParameters;
  className?: string;
  children?: ReactNode;
}

export function ObjectLink({ to, search, className, children }: ObjectLinkProps) {
  return (
    <Link
      {...toObject(to, search)}
      className={clsx("rounded-xs font-medium outline-offset-1 hover:underline", className)}
    >
      {children ?? (
        <>
          <span className="font-normal text-muted">{to.kind}/</span>
          {to.name}
        </>
      )}
    </Link>
  );
}
