/**
 * The page's user and database. The browser keeps the password, and sends it only below the folder
 * of the URL that has asked for it. These routes are therefore beside /console/, not in it: the
 * browser sends to the whole API what it has sent to them.
 */
// deno-lint-ignore-file no-boolean-literal-for-arguments -- XMLHttpRequest has no options object.
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { getJson } from "./cluster.ts";
import { NoResponse, request, urlOf } from "./http.ts";

const SIGN_IN_PATH = "/console-sign-in";

export interface Session {
  /** Absent unless the browser has sent a correct password. */
  readonly user?: string;
  readonly database: string;
  readonly node: string;
  readonly version: string;
  readonly state: string;
  readonly permissions: readonly string[];
  readonly may_sign_in: boolean;
}

export async function readSession(): Promise<Session> {
  const session = await getJson<Omit<Session, "database">>("/console-session");
  return { database: DEFAULT_NAME, ...session };
}

/** Has the browser ask for a name and password. @throws {Error} also if the user cancels that. */
export async function signIn(): Promise<void> {
  await request(SIGN_IN_PATH);
}

/** A browser forgets its password once the node has refused another in its place. @throws {Error} */
export function signOut(): Promise<void> {
  const xhr = new XMLHttpRequest();
  // Unlike `fetch`, this takes a name, and then opens no login box. No user can sign in as `*`.
  xhr.open("GET", urlOf(SIGN_IN_PATH), true, "*", "none");
  return new Promise((resolve, reject) => {
    xhr.onload = () => resolve();
    xhr.onerror = () => reject(new NoResponse("The node does not respond"));
    xhr.send();
  });
}
