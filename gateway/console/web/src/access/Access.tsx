import { useEffect } from "preact/hooks";
import { signedOutEvent } from "../lib/api";
import { usePoll } from "../lib/hooks";
import { Button, Loaded } from "../ui";
import type { Parent } from "../ui/basics";
import { loadSession, type Session, SessionContext, signOut, useSession } from "./session";
import { SignIn } from "./SignIn";
import "./access.css";

/** Shows its children if the user has a session or needs none, and otherwise the sign-in page. */
export function Access({ children }: Parent) {
  // The sign-in page does not poll, because the audit log records each refusal.
  const poll = usePoll<Session | null>("session", 10_000, async (previous) =>
    previous === null ? null : loadSession(),
  );
  useEffect(() => {
    addEventListener(signedOutEvent, poll.refresh);
    return () => removeEventListener(signedOutEvent, poll.refresh);
  }, []);
  if (poll.data) {
    // Another tab can sign in with another key. The views then drop what they have loaded.
    return (
      <SessionContext.Provider key={poll.data.accessKey} value={poll.data}>
        {children}
      </SessionContext.Provider>
    );
  }
  return (
    <main>
      <Loaded poll={poll}>{() => <SignIn />}</Loaded>
    </main>
  );
}

export function SignedInUser() {
  const { accessKey, user } = useSession();
  if (!accessKey) return null;
  return (
    <>
      <span class="muted truncated signed-in-user" title={`${user}, access key ${accessKey}`}>
        {user.split(":assumed-role/")[1] ?? user.split("/").pop()}
      </span>
      <Button small onClick={signOut}>
        Sign out
      </Button>
    </>
  );
}
