// The namespace, the pages, the kinds by group, and the user.
import { Link } from "@tanstack/react-router";
import { ChevronRight, ChevronsUpDown, Folder, Keyboard, LogOut } from "lucide-react";
import { memo, type ReactNode } from "react";
import * as aria from "react-aria-components";
import { useKinds, type Kind } from "../api/kinds";
import { useSession } from "../api/session";
import logo from "../logo.svg";
import { keepScope, useScope } from "../model/scope";
import { Button, IconButton } from "../ui/controls";
import { Avatar, Tag } from "../ui/layout";
import { toList } from "../ui/links";
import { PAGES, USUAL_KINDS, iconOf, isUsual } from "./navigation";
import { closeOverlay, openOverlay } from "./overlay";
import { changeUser } from "./sign-in";

const LINK = {
  className: `flex h-7 items-center gap-2 rounded-md px-2 text-muted hover:bg-hover hover:text-text
    aria-[current]:bg-line aria-[current]:font-medium aria-[current]:text-text`,
  activeOptions: { includeSearch: false, exact: true },
  onClick: closeOverlay,
};

export function Sidebar() {
  const { context, dir } = useSession();
  const { namespace } = useScope();
  return (
    <nav aria-label="Pages and kinds" className="flex min-h-0 min-w-0 flex-1 flex-col pt-2">
      <div className="flex h-11 shrink-0 items-center gap-2 px-4">
        <img src={logo} alt="" className="size-5" />
        <span className="font-semibold">Rutter</span>
        <span className="truncate text-muted">{dir ? "" : (context ?? location.hostname)}</span>
      </div>
      <Button
        aria-label={`Namespace: ${namespace ?? "All namespaces"}`}
        className="mx-2 mb-2 h-8 gap-2 px-2!"
        onPress={() => openOverlay.set("namespaces")}
      >
        <Folder className="text-muted" />
        <span className="flex-1 truncate text-left">{namespace ?? "All namespaces"}</span>
        <ChevronsUpDown className="text-muted" />
      </Button>
      <div className="flex-1 overflow-y-auto px-2 pb-2">
        {PAGES.map(({ to, title, icon: Icon }) => (
          <Link key={to} to={to} search={keepScope()} {...LINK}>
            <Icon />
            {title}
          </Link>
        ))}
        <KindGroups kinds={useKinds().data} />
      </div>
      <User />
    </nav>
  );
}

const KindGroups = memo(function KindGroups({ kinds = [] }: { kinds?: Kind[] }) {
  const others = kinds.filter(({ id }) => !isUsual(id));
  const byGroup = [...Map.groupBy(others, ({ group }) => group || "core")];
  const isBuiltIn = (group: string) => /^[a-z]+$|\.k8s\.io$|rutter\.dev$/.test(group);
  const group = ([title, members]: [string, Kind[]]) => (
    <Group key={title} title={title} isOpen={!isBuiltIn(title)}>
      {members.map(kindLink)}
    </Group>
  );
  if (kinds.length === 0) return null;
  return (
    <>
      {Object.entries(USUAL_KINDS).map(([title, members]) => (
        <Group key={title} title={title} isOpen>
          {Object.keys(members).flatMap((id) =>
            kinds.filter((kind) => kind.id === id).map(kindLink),
          )}
        </Group>
      ))}
      {byGroup.filter(([title]) => !isBuiltIn(title)).map(group)}
      <Group title="Other kinds" isOpen={false}>
        <div className="ml-2">{byGroup.filter(([title]) => isBuiltIn(title)).map(group)}</div>
      </Group>
    </>
  );
});

function kindLink({ id, title }: Kind) {
  const Icon = iconOf(id);
  return (
    <Link key={id} {...toList(id)} {...LINK}>
      <Icon />
      <span className="truncate">{title}</span>
    </Link>
  );
}

function Group({
  title,
  isOpen,
  children,
}: {
  title: string;
  isOpen: boolean;
  children: ReactNode;
}) {
  return (
    <aria.Disclosure defaultExpanded={isOpen} className="mt-2.5">
      {({ isExpanded }) => (
        <>
          <aria.Button
            slot="trigger"
            className="flex h-6 w-full items-center gap-1 rounded-md px-2 text-xs font-medium
              text-muted hover:text-text"
          >
            <span className="truncate">{title}</span>
            <ChevronRight className={`size-3! ${isExpanded ? "rotate-90" : ""}`} />
          </aria.Button>
          <aria.DisclosurePanel>{isExpanded && children}</aria.DisclosurePanel>
        </>
      )}
    </aria.Disclosure>
  );
}

function User() {
  const { user, dir, mode } = useSession();
  const name = user?.replace("system:serviceaccount:", "") ?? dir?.split("/").findLast(Boolean);
  return (
    <div className="flex h-12 shrink-0 items-center gap-2 pr-2 pl-4">
      {user ? <Avatar who={user} /> : <Tag>Read-only</Tag>}
      <span title={user ?? dir ?? ""} className="flex-1 truncate text-muted">
        {name}
      </span>
      <div className="flex">
        <IconButton
          label="Keyboard shortcuts"
          keys="?"
          icon={Keyboard}
          onPress={() => openOverlay.set("help")}
        />
        {mode === "member" && (
          <IconButton label="Sign out" icon={LogOut} onPress={() => changeUser(null)} />
        )}
      </div>
    </div>
  );
}
