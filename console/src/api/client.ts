// Requests and WebSockets to the Kubernetes API, which is served beside the console.
import { createStore } from "../model/store";
import { parseJson } from "./json";

const TOKEN_KEY = "rutter-token";
/** A member that has lost its majority may keep a read waiting. */
const READ_TIMEOUT_MS = 30_000;
export const INCOMPLETE = "The answer is incomplete.";
const API_ROOT = new URL("..", location.href).href.slice(0, -1);

/** The bearer token of this tab. Behind `rutter console` there is none. */
export const token = createStore(sessionStorage.getItem(TOKEN_KEY));
export const isConnected = createStore(true);
/** Whether the server has answered 401. */
export const isRefused = createStore(false);
/** What the recording of another cluster lacks. The time bar's requests keep this current. */
export const recordingGaps = createStore("");

/** A Kubernetes Status. The code is 0 if there was no response. */
export class ApiError extends Error {
  constructor(
    readonly code: number,
    message: string,
  ) {
    super(message);
  }
}

export type Parameters = Record<string, string | number | boolean | string[] | undefined>;

export interface RequestOptions {
  method?: "POST" | "PUT" | "PATCH" | "DELETE";
  query?: Parameters;
  /** A text is sent as it is, and must be JSON. */
  body?: string | object;
  accept?: string;
  signal?: AbortSignal;
}

export function setToken(value: string | null) {
  if (value) sessionStorage.setItem(TOKEN_KEY, value);
  else sessionStorage.removeItem(TOKEN_KEY);
  isRefused.set(false);
  token.set(value);
}

export function hasCode(error: unknown, ...codes: number[]): boolean {
  return error instanceof ApiError && codes.includes(error.code);
}

/** Whether the same request may succeed later. */
export function isTransient(error: unknown): boolean {
  return hasCode(error, 0, 429, 500, 502, 503, 504);
}

/** Returns the decoded answer, or throws an `ApiError`. */
export async function request<T>(path: string, options: RequestOptions = {}): Promise<T> {
  const text = await requestText(path, options);
  try {
    return parseJson(text);
  } catch {
    throw new ApiError(0, INCOMPLETE);
  }
}

/** As `request`, but does not decode the answer. */
export async function requestText(path: string, options: RequestOptions = {}): Promise<string> {
  const signals = options.signal ? [options.signal] : [];
  if (!options.method) signals.push(AbortSignal.timeout(READ_TIMEOUT_MS));
  return readText(await send(path, { ...options, signal: AbortSignal.any(signals) }));
}

export function readText(response: Response): Promise<string> {
  return response.text().catch(() => {
    throw new ApiError(0, INCOMPLETE);
  });
}

export function warningsOf(response: Response): string[] {
  const warnings = response.headers.get("Warning")?.matchAll(/299 - "((?:\\.|[^"\\])*)"/g) ?? [];
  return Array.from(warnings, ([, text = ""]) => text.replace(/\\(.)/g, "$1"));
}

/** Returns a successful response with its body unread, or throws an `ApiError`. */
export async function send(path: string, options: RequestOptions = {}): Promise<Response> {
  const { method, query, body, accept = "application/json", signal } = options;
  const headers = new Headers({ Accept: accept });
  if (token.get()) headers.set("Authorization", `Bearer ${token.get()}`);
  if (body !== undefined) {
    const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    headers.set("Content-Type", type);
  }

  const json = typeof body === "string" ? body : JSON.stringify(body);
  const init = { method, headers, signal, body: json };
  // Without credentials, the browser does not ask for a client certificate.
  const response = await fetch(url(path, query), { ...init, credentials: "omit" }).catch(
    (error) => {
      if (error.name === "AbortError") throw error;
      if (error.name !== "TimeoutError") isConnected.set(false);
      throw new ApiError(0, "The server does not answer.");
    },
  );
  if (response.ok) {
    isConnected.set(true);
    if (/^\/apis\/history\.rutter\.dev\/.*\/timelines/.test(path)) {
      recordingGaps.set(warningsOf(response).join(" "));
    }
    return response;
  }

  if (response.status === 401) isRefused.set(true);
  const status = await response.json().catch(() => ({}));
  throw new ApiError(response.status, status.message ?? `The server answered ${response.status}.`);
}

export function openSocket(path: string, query: Parameters, protocol: string): WebSocket {
  const protocols = [protocol];
  const bearer = token.get();
  if (bearer) {
    const encoded = btoa(bearer).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
    protocols.push(`base64url.bearer.authorization.k8s.io.${encoded}`);
  }
  return new WebSocket(url(path, query).replace(/^http/, "ws"), protocols);
}

function url(path: string, query: Parameters = {}): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    [value ?? []].flat().map((one) => [name, String(one)]),
  );
  return API_ROOT + path + (pairs.length > 0 ? `?${new URLSearchParams(pairs)}` : "");
}

/** Returns a field selector. Terms without a value are left out. */
export function fieldSelector(terms: Record<string, string | boolean | undefined>): string {
  return Object.entries(terms)
    .filter(([, value]) => value)
    .map(([name, value]) => `${name}=${String(value).replace(/[\\,=]/g, "\\$&")}`)
    .join(",");
}
