// Edits an object as YAML. The server merges the text into the present object.
import { useQuery } from "@tanstack/react-query";
import { useRef, useState } from "react";
import { hasCode, requestText } from "../api/client";
import type { Field } from "../api/history";
import type { KubeObject } from "../api/objects";
import { UnknownResult, retryOnConflict, writeObject, type Written } from "../api/writes";
import { printYaml, type Conflict, type Conflicts } from "../api/yaml";
import { Editor } from "../editor/editor";
import { count, dateAndClock } from "../model/format";
import { commandLine } from "../model/shell";
import { Fields } from "../ui/fields";
import { Switch } from "../ui/inputs";
import { Pending } from "../ui/notices";
import type { ObjectAction } from "./action";
import { Confirmation, withWarnings } from "./confirmation";
import { mergeAfterAttempts, type Attempt } from "./merge";
import { targetOf } from "./object-dialogs";

const DELETED = "The object was deleted meanwhile. Copy your text, and restore or create it.";

/** `isOfText` is false for the conflicts of an earlier attempt. */
type Found = Conflicts & { isOfText: boolean };

export default function EditDialog(action: ObjectAction) {
  const { namespace, name, path } = targetOf(action);
  const { data: opened, error } = useQuery({
    queryKey: ["edit", path],
    queryFn: async () => {
      const json = await requestText(path);
      return { json, text: await printYaml(json) };
    },
    gcTime: 0,
  });
  const [text, setText] = useState<string>();
  const [found, setFound] = useState<Found>();
  const [overwrites, setOverwrites] = useState(false);
  const accepted = useRef(new Set<string>()).current;
  const [attempts, setAttempts] = useState<Attempt[]>([]);

  const write = async (opened: string, text: string) => {
    const present = await requestText(path).catch((error) => {
      throw hasCode(error, 404) ? new Error(DELETED) : error;
    });
    if (found && overwrites) accepted.add(found.digest);
    else if (found) accepted.delete(found.digest);
    const merged = await mergeAfterAttempts({ opened, text, present }, attempts, accepted);
    if (merged.result === "conflicts") {
      setFound({ ...merged, isOfText: merged.before !== undefined });
      setOverwrites(false);
      return undefined;
    }

    const { before = present, json: sent } = merged;
    const written = await writeObject(path, { method: "PUT", body: sent }).catch((error) => {
      if (!(error instanceof UnknownResult)) throw error;
      setAttempts([...attempts, { text, before, sent }]);
      // The list of conflicts says that nothing was saved.
      setFound(undefined);
      throw new Error(`${error.message} Save again to give the object what the text says.`);
    });
    // A write that changes nothing may repeat an attempt that did.
    return describe(name, written, attempts.length > 0 ? undefined : JSON.parse(present));
  };
  const isChanged = opened && text !== undefined && (text !== opened.text || attempts.length > 0);
  return (
    <Confirmation
      title={`Edit ${name}`}
      command={commandLine("kubectl edit", namespace, name)}
      verb="Save"
      write={isChanged ? () => retryOnConflict(() => write(opened.json, text)) : undefined}
      options={
        found && (
          <Switch isSelected={overwrites} onChange={setOverwrites}>
            Overwrite these changes
          </Switch>
        )
      }
      isEditor
    >
      {opened ? <Editor original={opened.text} onChange={setText} /> : <Pending error={error} />}
      {found && <ConflictList {...found} />}
    </Confirmation>
  );
}

function describe(name: string, { object, warnings }: Written, before?: KubeObject) {
  const { resourceVersion, deletionTimestamp } = object.metadata;
  if (deletionTimestamp) return withWarnings(`Saved ${name}`, ["it is being deleted", ...warnings]);
  const isUnchanged = resourceVersion === before?.metadata.resourceVersion;
  return withWarnings(isUnchanged ? `Nothing has changed in ${name}` : `Saved ${name}`, warnings);
}

function ConflictList({ conflicts, moreConflicts, isOfText }: Found) {
  return (
    <div role="alert" tabIndex={0} className="max-h-64 space-y-2 overflow-y-auto border-t p-4">
      <p className="font-medium">
        Nothing was saved, because others have changed{" "}
        {count(conflicts.length + moreConflicts, "field")} that you changed too.
      </p>
      <ul className="divide-y rounded-md border">
        {conflicts.map(({ theirs, yours, origin }) => (
          <li key={theirs.path} className="grid gap-x-4 px-2.5 py-1.5 sm:grid-cols-2">
            <Side author={authorOf(origin)} field={theirs} />
            <Side author={isOfText ? "Your text" : "Taking back your earlier Save"} field={yours} />
          </li>
        ))}
      </ul>
    </div>
  );
}

function Side({ author, field }: { author: string; field: Field }) {
  return (
    <div className="min-w-0 wrap-anywhere">
      {author}
      <Fields of={{ action: "Updated", fields: [field], moreFields: 0 }} />
    </div>
  );
}

function authorOf(origin: Conflict["origin"]): string {
  if (!origin) return "Somebody else";
  return `${origin.who}, on ${dateAndClock(Date.parse(origin.time))} (revision ${origin.revision})`;
}
