// Creates the objects of a YAML text, one after the other, as `kubectl create -f` does.
import { useRef, useState } from "react";
import { hasCode } from "../api/client";
import { groupOf, kindName, resourcePath, useKinds } from "../api/kinds";
import { isKind } from "../api/objects";
import { UnknownResult, writeObject } from "../api/writes";
import { readYaml, useYaml, type TypedObject } from "../api/yaml";
import { Editor } from "../editor/editor";
import { count } from "../model/format";
import { commandLine, flag } from "../model/shell";
import { Pending } from "../ui/notices";
import type { Create } from "./action";
import { Confirmation, withWarnings } from "./confirmation";

const NAME = "example";
const NAMED_OBJECTS_MAX = 5;
const RETRY = "Try again: that never creates it twice.";
const MAY_DOUBLE =
  "Look for it in its list first: with generateName, another Create makes a second object.";
const PROBABLY_OWN =
  "The attempt whose answer was lost has probably created it; use Edit to check or change it.";

interface Created {
  json: string;
  identity: string;
  name: string;
  warnings: string[];
}

export default function CreateDialog(action: Create) {
  const { data: kinds } = useKinds();
  const { data: example, error } = useYaml(exampleOf(action));
  const [text, setText] = useState<string>();
  /** The objects that an attempt has created before it failed. The next attempt skips them. */
  const created = useRef<Created[]>([]).current;
  /** The identities of the objects whose creation has had an unknown result. */
  const uncertain = useRef(new Set<string>()).current;

  const create = async (typed: TypedObject) => {
    const { apiVersion, kind, namespace, duplicateLine, json } = typed;
    // A pasted manifest may be of another kind than the list.
    const served = kinds?.find((one) => one.kind === kind && one.group === groupOf(apiVersion));
    if (!served) throw new Error("the cluster has no such kind; check apiVersion and kind");

    const place = { namespace: namespace ?? action.namespace };
    const path = resourcePath({ ...served, apiVersion }, place);
    const identity = identityOf(typed, action);
    const { object, warnings } = await writeObject(path, { method: "POST", body: json }).catch(
      (error) => {
        if (error instanceof UnknownResult) {
          uncertain.add(identity);
          throw new Error(
            `${error.message} ${JSON.parse(json).metadata?.name ? RETRY : MAY_DOUBLE}`,
          );
        }
        const mayBeOwn = hasCode(error, 409) && uncertain.has(identity);
        throw mayBeOwn ? new Error(`${error.message}. ${PROBABLY_OWN}`) : error;
      },
    );
    if (duplicateLine)
      warnings.push(`line ${duplicateLine} repeats a key, and the last one counts`);
    created.push({ json, identity, name: `${kindName(served)}/${object.metadata.name}`, warnings });
  };

  const write = async (text: string) => {
    const objects = await readYaml(text);
    // Each created object stands for one document: two equal ones with `generateName` are two.
    const earlier = [...created];
    const takeEarlier = (matches: (object: Created) => boolean) => {
      const index = earlier.findIndex(matches);
      return index < 0 ? undefined : earlier.splice(index, 1)[0];
    };
    const remaining = objects.filter((object) => !takeEarlier(({ json }) => json === object.json));

    const problems: string[] = [];
    for (const object of remaining) {
      const report = (message: string) =>
        problems.push(objects.length > 1 ? `Line ${object.line}: ${message}` : message);
      const changed = takeEarlier(({ identity }) => identity === identityOf(object, action));
      if (changed) {
        report(
          `${changed.name} was created with the earlier text. ` +
            "Remove it from this text, and use Edit to change it.",
        );
      } else {
        await create(object).catch(({ message }: Error) => report(message));
      }
    }

    const names = created.map(({ name }) => name);
    const list =
      names.length > NAMED_OBJECTS_MAX ? count(names.length, "object") : names.join(", ");
    if (problems.length > 0) {
      if (names.length > 0) problems.unshift(`Created ${list}. Correct the rest, and try again.`);
      throw new Error(problems.join("\n"));
    }
    const warnings = new Set(created.flatMap(({ warnings }) => warnings));
    return withWarnings(`Created ${list}`, [...warnings]);
  };
  return (
    <Confirmation
      title="Create an object"
      command={commandLine("kubectl create", action.namespace, flag("-f"), flag("-"))}
      verb="Create"
      write={text === undefined || text === example ? undefined : () => write(text)}
      options={<span className="text-muted">Change the example, or paste manifests.</span>}
      isEditor
    >
      {example === undefined ? (
        <Pending error={error} />
      ) : (
        <Editor original={example} onChange={setText} isNew />
      )}
    </Confirmation>
  );
}

/** Stays the same while the user changes other fields of a document than those that name it. */
function identityOf({ apiVersion, kind, namespace, json }: TypedObject, action: Create): string {
  const { name, generateName } = JSON.parse(json).metadata ?? {};
  const place = namespace ?? action.namespace;
  return JSON.stringify([groupOf(apiVersion), kind, place, name || { generateName }]);
}

function exampleOf({ kind, namespace }: Create): object {
  const metadata = { name: NAME, namespace: kind.namespaced ? namespace : undefined };
  const head = { apiVersion: kind.apiVersion, kind: kind.kind, metadata };
  const labels = { app: NAME };
  const spec = { containers: [{ name: NAME, image: "rutter.dev/hello" }] };
  if (isKind(kind, "Pod")) return { ...head, spec };
  if (isKind(kind, "ConfigMap")) return { ...head, data: { KEY: "value" } };
  if (isKind(kind, "Secret")) return { ...head, stringData: { KEY: "value" } };
  if (isKind(kind, "Service")) {
    return { ...head, spec: { selector: labels, ports: [{ port: 80, targetPort: 8080 }] } };
  }
  if (isKind(kind, "Deployment", "StatefulSet", "DaemonSet")) {
    const template = { metadata: { labels }, spec };
    return { ...head, spec: { selector: { matchLabels: labels }, template } };
  }
  return head;
}
