// Creates an object from YAML.
import { useState } from "react";
import { stringify } from "yaml";
import { request } from "../api/client";
import { findKind, kindName, resourcePath, useKinds } from "../api/kinds";
import { isKind, type KubeObject } from "../api/objects";
import { Editor } from "../editor/editor";
import { fromYaml } from "../editor/yaml";
import { commandLine, flag } from "../model/shell";
import type { Create } from "./action";
import { Confirmation } from "./confirmation";
import { FIELD_MANAGER } from "./object-dialogs";

const NAME = "example";

export default function CreateDialog(action: Create) {
  const { data: kinds } = useKinds();
  const example = stringify(exampleOf(action), { indentSeq: false, aliasDuplicateObjects: false });
  const [text, setText] = useState(example);

  const write = async () => {
    // A pasted manifest may be of another kind than the list.
    const body = fromYaml(text);
    const { apiVersion, metadata } = body;
    const kind = apiVersion && body.kind && findKind(kinds, kindName(body));
    if (!kind) throw new Error("The cluster has no such kind. Check apiVersion and kind.");

    const namespace = metadata?.namespace ?? action.namespace;
    const path = resourcePath({ ...kind, apiVersion }, { namespace });
    const query = { fieldManager: FIELD_MANAGER, fieldValidation: "Strict" };
    const created = await request<KubeObject>(path, { method: "POST", query, body });
    return `Created ${kindName(kind)}/${created.metadata.name}`;
  };
  return (
    <Confirmation
      title="Create an object"
      command={commandLine("kubectl create", action.namespace, flag("-f"), flag("-"))}
      verb="Create"
      write={text === example ? undefined : write}
      options={<span className="text-muted">Change the example, or paste a manifest.</span>}
      isEditor
    >
      <Editor original={example} onChange={setText} isNew />
    </Confirmation>
  );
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
