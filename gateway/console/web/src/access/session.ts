import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { api, ApiError, proofName, unreachable } from "../lib/api";
import { hashHex, type Key, randomHex, signPost } from "./sign";

export interface Session {
  /** Empty if the gateway does not authenticate. */
  accessKey: string;
  user: string;
  account: string;
  region: string;
  version: string;
  unrestricted: boolean;
  clusterId: string;
}

export const SessionContext = createContext<Session | null>(null);

/** Returns who uses the page. Views appear only after the session is known. */
export const useSession = () => useContext(SessionContext)!;

/** Returns null if the user must sign in. */
export async function loadSession(): Promise<Session | null> {
  try {
    return await api<Session>("session");
  } catch (error) {
    if (error instanceof ApiError && error.status === 401) return null;
    throw error;
  }
}

/** Starts a session. gateway/access/authn/session.go explains the proof. */
export async function signIn(key: Key) {
  if (!/^[\w.-]+$/.test(key.accessKey))
    throw new Error("An access key has only letters (A to Z), digits, hyphens, underscores and periods.");
  if (/[^ -~]/.test(key.sessionToken))
    throw new Error("The session token has a wrong character. Copy it again.");
  // A refusal names the region and the cluster's time, so this computer's clock may be wrong.
  const url = new URL("../api/session", location.href);
  const { headers } = await fetch(url, { signal: AbortSignal.timeout(10_000) }).catch(() =>
    Promise.reject(unreachable()),
  );
  const region = headers.get("WWW-Authenticate")?.match(/region="(.+?)"/)?.[1] ?? "us-east-1";
  const now = new Date(headers.get("Date") ?? Date.now());

  const proof = randomHex(32);
  const body = { proofHash: hashHex(proof) };
  await api("session", { body, headers: signPost(url, JSON.stringify(body), key, region, now) });
  localStorage.setItem(proofName, proof);
  if (!(await loadSession()))
    throw new Error("The browser did not keep the session. Allow cookies for this site.");
}

export async function signOut() {
  await api("session", { method: "DELETE" }).catch(() => {}); // without its proof, the cookie is useless
  localStorage.removeItem(proofName);
  location.reload();
}
