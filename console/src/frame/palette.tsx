// The palette, which finds pages, kinds, objects, deleted objects and actions.
import { useQueries } from "@tanstack/react-query";
import { useNavigate } from "@tanstack/react-router";
import { ArchiveRestore, Clock, Folder, Folders, Undo2 } from "lucide-react";
import { useState } from "react";
import { openAction } from "../actions/action";
import { useMayWrite } from "../actions/buttons";
import { hasCode, request } from "../api/client";
import { useTable } from "../api/collections";
import { useHistory } from "../api/history";
import { NAMESPACES, kindName, resourcePath, useKinds, type Kind } from "../api/kinds";
import { parseReference, type KubeObject } from "../api/objects";
import {
  ALL_NAMESPACES,
  NAMESPACE_NAME,
  keepScope,
  useScope,
  useSetParameters,
} from "../model/scope";
import { useMayTravel, useTravel } from "../model/travel";
import { toList, toObject } from "../ui/links";
import { PAGES, iconOf, isUsual } from "./navigation";
import { SearchMenu, matching, type Choice } from "./search-menu";

const METADATA = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
const SEARCHED_PER_KIND = 500;
const MOMENT = /^(\d+|(\d+[dhms])+|\d\d?:\d\d(:\d\d)?|\d{4}-\d\d-\d\d.+|yesterday)$/;

export function Palette() {
  const [text, setText] = useState("");
  const navigate = useNavigate();
  const { data: kinds = [], isPending } = useKinds();
  const pages = PAGES.map(({ to, title, icon }) => ({
    title,
    icon,
    run: () => navigate({ to, search: keepScope() }),
  }));
  const lists = kinds.map(({ id, title, group, shortNames }) => ({
    title,
    detail: group,
    aliases: shortNames,
    icon: iconOf(id),
    run: () => navigate(toList(id)),
  }));
  const searched = text.trim() === "" ? [] : kinds.filter(({ plural }) => plural !== "events");
  // The usual kinds are few, so their objects need not wait for all the others.
  const usual = useObjectChoices(searched.filter(({ id }) => isUsual(id)));
  const others = useObjectChoices(searched.filter(({ id }) => !isUsual(id)));
  const deleted = useDeletedChoices();
  const found = (choices: Choice[] | undefined) => choices && matching(choices, text);
  const sections = [
    { title: "Moment", choices: useMomentChoices(text.trim()) },
    { title: "Pages", choices: found(pages) },
    { title: "Kinds", choices: text ? found(isPending ? undefined : lists) : [] },
    { title: "Objects", choices: found(usual.choices) },
    { title: "Other objects", choices: found(others.choices) },
    { title: "Actions", choices: found(useActionChoices()) },
    { title: "Deleted objects", choices: found(deleted.choices) },
  ];
  const omitted = [usual, others, deleted].flatMap(({ omitted }) => omitted);
  const placeholder = "Find a kind or an object, or type a moment such as 15m";
  return <SearchMenu label="Search" {...{ placeholder, text, setText, sections, omitted }} />;
}

export function NamespacePicker() {
  const [text, setText] = useState("");
  const setParameters = useSetParameters();
  const { items = [], columns, remaining, error } = useTable(NAMESPACES);
  const isLoaded = Boolean(error) || (columns !== undefined && remaining === 0);
  const choice = (ns: string, title = ns, icon = Folder) => ({
    title,
    icon,
    run: () => setParameters({ ns, open: undefined, workload: undefined }),
  });
  const known = items.map(({ metadata }) => choice(metadata.name));
  const all = choice(ALL_NAMESPACES, "All namespaces", Folders);
  // A user may have rights in a namespace without the right to list namespaces.
  const isOther = NAMESPACE_NAME.test(text) && !known.some(({ title }) => title === text);
  const sections = [
    {
      title: "Namespaces",
      choices: isLoaded ? matching([all, ...known], text) : undefined,
      shown: 100,
    },
    { title: "By name", choices: isOther ? [choice(text)] : [] },
  ];
  const placeholder = "Choose a namespace, or type its name";
  return <SearchMenu label="Namespace" {...{ placeholder, text, setText, sections }} />;
}

interface Found {
  /** Absent while they load. */
  choices?: Choice[];
  /** Each leads to a page with what was not searched. */
  omitted: Choice[];
}

function useObjectChoices(kinds: Kind[]): Found {
  const { namespace, at } = useScope();
  const navigate = useNavigate();
  type List = { items: KubeObject[] | null; metadata: { continue?: string } };
  const lists = useQueries({
    queries: kinds.map((kind) => {
      const path = resourcePath(kind, { namespace, at });
      const query = { limit: SEARCHED_PER_KIND };
      const queryFn = ({ signal }: { signal: AbortSignal }) =>
        request<List>(path, { accept: METADATA, query, signal });
      return { queryKey: ["names", path], queryFn, gcTime: 0, retry: false, refetchInterval: 0 };
    }),
  });

  const choices: Choice[] = [];
  const omitted: Choice[] = [];
  for (const [index, kind] of kinds.entries()) {
    const { data, error } = lists[index] ?? {};
    const icon = iconOf(kind.id);
    const singular = isUsual(kind.id) ? kind.singular : kindName(kind);
    const kindNames = [kind.singular, kind.plural, kind.id, ...kind.shortNames];
    for (const { metadata } of data?.items ?? []) {
      const { name, namespace } = metadata;
      const run = () => navigate(toObject({ kind: singular, namespace, name }));
      const aliases = [name, ...kindNames.map((kindName) => `${kindName}/${name}`)];
      choices.push({ title: `${singular}/${name}`, detail: namespace, aliases, icon, run });
    }

    const run = () => navigate(toList(kind.id));
    if (data?.metadata.continue) {
      omitted.push({ title: `${kind.title} after the first ${SEARCHED_PER_KIND}`, icon, run });
    } else if (error && !hasCode(error, 403)) {
      omitted.push({ title: `${kind.title}, which could not be read`, icon, run });
    }
  }
  return { choices: lists.some(({ isPending }) => isPending) ? undefined : choices, omitted };
}

function useDeletedChoices(): Found {
  const { namespace, at } = useScope();
  const navigate = useNavigate();
  const mayTravel = useMayTravel(namespace);
  const question = { namespace, until: at, deleted: true, limit: 200 };
  const pages = useHistory("changes", question, mayTravel === true);
  if (mayTravel !== false && pages.isPending) return { omitted: [] };

  const choices = (pages.data ?? []).map(({ object, namespace }) => ({
    title: object,
    detail: namespace,
    icon: ArchiveRestore,
    run: () => navigate(toObject(parseReference(object, namespace))),
  }));
  const rest = {
    title: pages.isError ? "Deletions, which could not be read" : "Older deletions",
    icon: ArchiveRestore,
    run: () => navigate({ to: "/deleted", search: keepScope() }),
  };
  return { choices, omitted: pages.hasNextPage || pages.isError ? [rest] : [] };
}

function useMomentChoices(text: string): Choice[] {
  const travel = useTravel();
  const mayTravel = useMayTravel(useScope().namespace);
  if (!mayTravel || !MOMENT.test(text)) return [];
  return [{ title: `Show the moment ${text}`, icon: Clock, run: () => travel.to(text) }];
}

function useActionChoices(): Choice[] {
  const { namespace, at, isLive } = useScope();
  const travel = useTravel();
  const mayUndo = useMayWrite("transactions", namespace);
  const choices: Choice[] = [];
  if (at) choices.push({ title: "Back to now", icon: Clock, run: travel.toNow });
  if (isLive && mayUndo) {
    const run = () => openAction.set({ type: "undo", namespace });
    choices.push({ title: "Undo my last operation", icon: Undo2, run });
  }
  return choices;
}
