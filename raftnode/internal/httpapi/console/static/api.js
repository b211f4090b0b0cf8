// Calls the server that served the page. All URLs are relative, so a proxy may add a prefix.

// The server gets a shorter deadline than the browser, so that its error names the cause.
const serverTimeout = "3S";
const browserTimeoutMs = 6000;

/** An error of the API, or a failure to reach the server, which has no reason. */
export class ApiError extends Error {
  /** The status of the HTTP response, or 0. */
  httpStatus = 0;

  /**
   * @param {string} message
   * @param {string} [reason]
   * @param {Record<string, string>} [metadata]
   */
  constructor(message, reason = "", metadata = {}) {
    super(message);
    this.reason = reason;
    this.metadata = metadata;
  }
}

/** The name of the server, once it has responded. */
export let serverName = "";

/** Whether berth console serves the page. The browser then cannot reach the other servers. */
export let proxied = false;

const server = () => (serverName ? `${serverName} at ${location.host}` : `the server at ${location.host}`);

/**
 * Returns an ApiError for anything that a request threw.
 * @param {unknown} error
 */
export function asApiError(error) {
  if (error instanceof ApiError) return error;
  if (error instanceof DOMException && error.name === "TimeoutError") return new ApiError(`${server()} does not respond`);
  if (error instanceof SyntaxError) return new ApiError(`the response from ${location.host} is not berth's JSON: a proxy may have sent it`);
  if (error instanceof TypeError) return new ApiError(`cannot reach ${server()}: the connection failed`);
  return new ApiError(String(error));
}

// A message with one of these reasons may give the diagnosis, a colon, and then the error of a connection.
const endsInCause = /^(NO_LEADER|NO_QUORUM|OUTCOME_UNKNOWN|INDEX_COMPACTED)$/;

/**
 * Converts a google.rpc.Status. It leaves out the text of transport errors, such as "context
 * deadline exceeded", which tells an operator nothing.
 * @param {{code?: number, message: string, details?: {reason?: string, metadata?: Record<string, string>}[]}} status
 */
export function statusError(status) {
  const info = status.details?.find((d) => d.reason);
  // Each error of berth itself has a reason, and those of berth console have no code.
  if (!info && status.code !== undefined) return new ApiError(`${server()} did not complete the request`);
  const message = endsInCause.test(info?.reason ?? "") ? status.message.split(": ")[0] : status.message;
  return new ApiError(message, info?.reason, info?.metadata);
}

/**
 * Returns a query string without the empty parameters. A list repeats its parameter.
 * @param {Record<string, string | string[] | number | boolean | undefined>} params
 */
export function query(params) {
  const set = Object.entries(params).filter(([, value]) => value !== undefined && value !== "");
  return set.length ? `?${new URLSearchParams(set.flatMap(([key, value]) => [value].flat().map((v) => [key, String(v)])))}` : "";
}

/**
 * Returns a key or lock name as the end of a path, with its leading slash. A browser removes the
 * segments "." and "..", even if they are encoded, so their slash is encoded instead.
 * @param {string} text
 */
export const pathEnd = (text) => (text === "." || text === ".." ? "%2F" : "/") + encodeURIComponent(text);

/**
 * Sends a GET request, and throws unless it succeeds. The path is relative to the server's root.
 * @param {string} path
 * @param {RequestInit} init
 */
export async function request(path, init) {
  const response = await fetch(`../${path}`, init);
  serverName = response.headers.get("Berth-Served-By") ?? serverName;
  proxied ||= response.headers.has("Berth-Console-Proxy");
  if (response.ok) return response;
  const body = await response.json().catch(() => null);
  const status = body?.error ?? body; // a stream wraps its error
  const error = typeof status?.message === "string"
    ? statusError(status)
    : new ApiError(`${location.host} responded with HTTP status ${response.status} ${response.statusText}`);
  error.httpStatus = response.status;
  throw error;
}

/**
 * Like request, with a deadline.
 * @param {string} path
 * @param {AbortSignal} signal
 */
export function get(path, signal) {
  return request(path, {
    headers: { "Grpc-Timeout": serverTimeout },
    signal: AbortSignal.any([signal, AbortSignal.timeout(browserTimeoutMs)]),
  });
}

/**
 * @template T
 * @param {string} path
 * @param {AbortSignal} signal
 * @returns {Promise<T>}
 */
export const getJSON = async (path, signal) => (await get(path, signal)).json();
