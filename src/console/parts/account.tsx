/** The user's name in the header, with the button that signs in or out. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { messageOf } from "../../base/errors/errors.ts";
import type { Connection } from "../api/connection.ts";
import { type Session, signIn, signOut } from "../api/session.ts";

export function Account({ session: { user, may_sign_in }, connection }: {
  readonly session: Session;
  readonly connection: Connection;
}): VNode | null {
  const [error, setError] = useState<string>();
  if (user === undefined && !may_sign_in) return null;
  const [label, change] = user === undefined ? ["Sign in", signIn] : ["Sign out", signOut];
  const onClick = (): Promise<void> =>
    // Only its own user may be able to roll an open transaction back.
    connection.close().then(change).then(
      () => location.reload(),
      (reason) => setError(`Cannot ${label.toLowerCase()}: ${messageOf(reason)}`),
    );
  return (
    <div class="bar">
      <b>{user ?? "Not signed in"}</b>
      <button type="button" onClick={onClick}>{label}</button>
      {error && <small role="alert">{error}</small>}
    </div>
  );
}
