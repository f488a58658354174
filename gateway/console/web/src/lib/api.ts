import { forThisCluster, parseWithAdvice } from "./advice";
const timeoutMs = 30_000;

/** Names the header field and the stored item that hold the session's proof. */
export const proofName = "X-Console-Proof";
/** The window gets this event when a view's call finds that the session has ended. */
export const signedOutEvent = "signed-out";

/** A failed call. The status is 0 if the gateway did not answer. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
    /** The call was a change, and has no definite outcome. */
    readonly mayHaveApplied = false,
  ) {
    super(message);
  }
}

export const unreachable = (isChange = false) =>
  new ApiError(0, "Unreachable", "The gateway does not respond.", isChange);

interface Options {
  method?: string;
  body?: unknown;
  signal?: AbortSignal;
  headers?: Record<string, string>;
  /** The call continues if the tab closes. */
  keepalive?: boolean;
  /** The call changes nothing, although it is no GET. */
  readOnly?: boolean;
}

/** Calls the console's API. The method defaults to POST if there is a body. */
export async function api<T>(
  path: string,
  { body, method = body === undefined ? "GET" : "POST", signal, headers, keepalive, readOnly }: Options = {},
): Promise<T> {
  const timeout = AbortSignal.timeout(timeoutMs);
  const isChange = method !== "GET" && !readOnly;
  const proof = localStorage.getItem(proofName) ?? "";
  let response: Response;
  let answer;
  try {
    response = await fetch(`../api/${path}`, {
      method,
      headers: {
        "Content-Type": "application/json",
        [proofName]: proof,
        ...headers,
      },
      keepalive,
      body: JSON.stringify(body),
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    });
    answer = parseWithAdvice((await response.text()) || "{}");
  } catch {
    throw unreachable(isChange);
  }
  // Without its proof, a session stays ended even if its key comes back. Another tab may have stored a newer proof.
  if (response.status === 401 && localStorage.getItem(proofName) === proof)
    localStorage.removeItem(proofName);
  if (response.status === 401 && path !== "session") dispatchEvent(new Event(signedOutEvent));
  if (!response.ok) {
    throw new ApiError(
      response.status,
      answer.code ?? "Error",
      forThisCluster(answer.message ?? response.statusText),
      isChange && response.status >= 500,
    );
  }
  return answer;
}

/** Runs a Kinesis operation as the signed-in key. */
export function kinesis<T = unknown>(operation: string, input: object, options?: Options): Promise<T> {
  return api<T>(`kinesis/${operation}`, {
    ...options,
    body: input,
    readOnly: /^(Describe|Get|List)/.test(operation),
  });
}

/** Returns the header fields that make a change fail if another stream has taken the name of the one that the user saw. */
export const onlyStream = (id?: number): Record<string, string> =>
  id ? { "Shardstream-Stream-Id": String(id) } : {};
