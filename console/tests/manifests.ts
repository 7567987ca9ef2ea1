// The objects that the tests create.
import { realpathSync } from "node:fs";

export const IMAGE = "rutter.dev/hello";

export function configMap(name: string, data: Record<string, string> = {}) {
  return { apiVersion: "v1", kind: "ConfigMap", metadata: { name }, data };
}

/** One pod that reads its port from the ConfigMap `settings`, and has this machine's shell. */
export function deployment(name: string, podSpec: object = {}) {
  const container = {
    name: "hello",
    image: IMAGE,
    envFrom: [{ configMapRef: { name: "settings" } }],
    readinessProbe: { tcpSocket: { port: 8080 }, periodSeconds: 2 },
    volumeMounts: [{ name: "shell", mountPath: "/bin/sh", readOnly: true }],
  };
  const volumes = [{ name: "shell", hostPath: { path: realpathSync("/bin/sh") } }];
  const labels = { app: name };
  return {
    apiVersion: "apps/v1",
    kind: "Deployment",
    metadata: { name },
    spec: {
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [container], volumes, ...podSpec } },
    },
  };
}

/** A pod that no scheduler places, so that it costs no container. */
export function waitingPod(name: string) {
  const spec = { schedulerName: "none", containers: [{ name: "hello", image: IMAGE }] };
  return { apiVersion: "v1", kind: "Pod", metadata: { name }, spec };
}

export const WIDGETS = {
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: "widgets.example.com" },
  spec: {
    group: "example.com",
    scope: "Namespaced",
    names: { plural: "widgets", kind: "Widget" },
    versions: [
      {
        name: "v1",
        served: true,
        storage: true,
        schema: {
          openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true },
        },
        additionalPrinterColumns: [
          { name: "Colour", type: "string", jsonPath: ".spec.colour" },
          { name: "Size", type: "integer", jsonPath: ".spec.size" },
        ],
      },
    ],
  },
};

export function widget(name: string, colour: string, size: number) {
  return {
    apiVersion: "example.com/v1",
    kind: "Widget",
    metadata: { name },
    spec: { colour, size },
  };
}
