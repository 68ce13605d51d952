/**
 * Call the engine: `POST /api/{Service}/{Method}` with JSON.
 *
 * The token of the user is kept in the session storage, so it is gone when the tab is closed.
 */

const TOKEN = "clusterlink.token";
const CALL_MS = 60_000;

/** Milliseconds by which the clock of the engine is ahead of the clock of this browser. */
let clockDifference = 0;

/** Failure of a call, with a message for the user. */
export class ApiError extends Error {
  /**
   * @param {string} message What failed, and what to do.
   * @param {object} [details]
   * @param {string} [details.code] gRPC status code, or UNREACHABLE if the engine did not respond.
   * @param {string} [details.reason] Stable reason, such as MIRROR_TOPIC_STOPPED.
   * @param {string} [details.field] Path of the field that is at fault.
   */
  constructor(message, { code = "", reason = "", field = "" } = {}) {
    super(message);
    this.code = code;
    this.reason = reason;
    this.field = field;
  }
}

/**
 * Call a method of the engine.
 *
 * @param {string} method Service and method, such as `LinkService/GetLink`.
 * @param {object} [request] Fields of the request.
 * @param {AbortSignal} [signal] Cancels the call.
 * @returns {Promise<object>} Response.
 * @throws {ApiError} The call failed.
 */
export async function call(method, request = {}, signal = undefined) {
  return parse(method, await post(method, request, signal, "application/json"));
}

/**
 * Read some records, as lines of the file that the command line saves.
 *
 * @param {object} request Fields of ReadRecordSet.
 * @param {AbortSignal} signal Cancels the call.
 * @returns {Promise<{lines: Blob, next: number}>} Part of the file, and the offset for the next request.
 * @throws {ApiError} The call failed.
 */
export async function readLines(request, signal) {
  const method = "MirrorTopicService/ReadRecordSet";
  const response = await post(method, request, signal, "application/jsonl");
  if (!response.ok) await parse(method, response);
  const next = response.headers.get("Next-Offset");
  if (!next) throw new ApiError("The response has no header Next-Offset. Check that your proxy passes all headers on.");
  return { lines: await response.blob(), next: Number(next) };
}

async function post(method, request, signal, accepted) {
  const headers = { "Content-Type": "application/json", Accept: accepted, "Clusterlink-Client": "clusterlink-console" };
  const token = sessionStorage.getItem(TOKEN);
  if (token) headers.Authorization = `Bearer ${token}`;
  const limit = AbortSignal.timeout(CALL_MS);
  let response;
  try {
    response = await fetch(`/api/${method}`, {
      method: "POST",
      headers,
      body: JSON.stringify(request),
      cache: "no-store",
      signal: signal ? AbortSignal.any([signal, limit]) : limit,
    });
  } catch (error) {
    if (signal?.aborted) throw error;
    const what = limit.aborted ? `did not respond within ${CALL_MS / 1000} s` : "does not respond";
    throw new ApiError(`The engine ${what}. Check that it is running, and your connection to it.`, {
      code: "UNREACHABLE",
    });
  }
  const date = Date.parse(response.headers.get("Date") ?? "");
  // The header has whole seconds.
  if (date && Math.abs(date - Date.now()) > 2000) clockDifference = date - Date.now();
  else if (date) clockDifference = 0;
  return response;
}

/** Return the current time of the engine, in milliseconds since 1970. */
export function now() {
  return Date.now() + clockDifference;
}

/** Return whether the user has signed in with a token. */
export function hasToken() {
  return sessionStorage.getItem(TOKEN) !== null;
}

/** Keep the token for the following calls. Whether it is valid, the next call shows. */
export function signIn(token) {
  sessionStorage.setItem(TOKEN, token);
}

/** Forget the token. */
export function signOut() {
  sessionStorage.removeItem(TOKEN);
}

async function parse(method, response) {
  let content = null;
  try {
    content = await response.json();
  } catch {
    // A proxy responds with HTML, for example.
  }
  if (response.ok && content !== null) return content;
  if (response.status === 401) {
    throw new ApiError(content?.message || "Sign in with a token of the engine.", { code: "UNAUTHENTICATED" });
  }
  if (response.status === 404 && !content?.reason && !content?.message) {
    throw new ApiError(`This engine does not offer ${method}. Its version may have changed; reload the page.`, {
      code: "UNIMPLEMENTED",
    });
  }
  throw new ApiError(content?.message || `The engine responded to ${method} with the HTTP status ${response.status}.`, {
    code: content?.code,
    reason: content?.reason,
    field: content?.field,
  });
}
