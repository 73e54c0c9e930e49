// The token with which the page reads logs. All tabs share it through the local storage. It is not a cookie, because
// browsers send cookies to every port of a host. Signing in or out reloads the page, so that no lines stay in memory.
// The queries and the addresses of one user never reach the next.

import { signal } from "@preact/signals";
import { handOver } from "./history";
import { exchange, returnFromProvider, type Tokens } from "./oidc";
import type * as api from "./openapi";
import { hasStatus, HOME, send } from "./send";
import { store, stored } from "./storage";

export type Caller = api.Answers["GET whoami"];

interface Session extends Partial<Tokens> {
  /** Why the last session ended. */
  ended?: string;
  /** Whether the provider must ask for a password, so that another account can be chosen. */
  mustAsk?: boolean;
}

/** None for an admin without a token. */
export const caller = signal<Caller | null>(null);
/** The address of a trace in the user's trace viewer, with `{id}` in place of its id. Empty if there is none. */
export const traceUrl = signal("");

const KEY = `logmesh.session:${HOME.pathname}`;
const USER = `logmesh.user:${HOME.pathname}`;
const LINKED_TOKEN = /^#token=(\w+)$/;
/** Pause after a renewal that has failed because the provider does not answer. */
const RENEW_PAUSE = 5000;

/** Without storage, only a node that requires no token can be used. */
export const session = (): Session => JSON.parse(stored(KEY) ?? "{}");

const save = (next: Session): void => localStorage.setItem(KEY, JSON.stringify(next));

function restart(next: Session): void {
  save(next);
  location.reload();
}

/** The last user of this browser. Empty after signing out, and for an admin without a token. */
export let user = stored(USER) ?? "";

function switchUser(who: Caller | null): void {
  const [last, next] = [stored(USER), who ? `${who.id} ${who.name}` : ""];
  if (last !== null && last !== next) handOver(last, next);
  store(USER, (user = next));
}

/** Replaces the address if another user has left it in the browser's history. */
export function dropForeignAddress(): void {
  if (history.state?.user && history.state.user !== user) history.replaceState({ user }, "", HOME);
}

export const may = (right: string, who = caller.value): boolean =>
  !who || who.rights.includes(right) || who.rights.includes("admin");

/** Like `may`, but a provider can give a right for only some of a person's tenants. Then only the node can tell. */
export const mayTry = (right: string): boolean =>
  may(right) || (!!session().token?.includes(".") && caller.value?.tenants?.length !== 1);

/** Finds out whether the page may read logs. Throws the reason if a token was refused. */
export async function resume(): Promise<"open" | "closed" | "reloading"> {
  const returned = takeLinkedToken() ?? (await returnFromProvider());
  if (returned) {
    save({ mustAsk: true });
    await signIn(returned);
    return "reloading";
  }
  try {
    const who = await withToken(identify);
    caller.value = session().token || !may("admin", who) ? who : null;
    traceUrl.value = who.trace_url ?? "";
    switchUser(caller.value);
    dropForeignAddress();
    history.replaceState({ ...history.state, user }, "");
  } catch (error) {
    dropForeignAddress();
    if (hasStatus(error, 401)) return "closed";
    // A proxy may block this route. Without a token, the first query then shows whether the node answers.
    if (session().token) throw error;
  }
  // The refusal tells a user of the host how to get the right.
  if (!may("read")) await send("loki/api/v1/labels", {}, session().token);
  return "open";
}

/** Returns the token in a link of `logmesh token create --link`, and removes it from the history. */
function takeLinkedToken(): Tokens | undefined {
  const token = LINKED_TOKEN.exec(location.hash)?.[1];
  if (token) history.replaceState(null, "", location.pathname + location.search);
  return token ? { token } : undefined;
}

export async function signIn(tokens: Tokens): Promise<void> {
  const who = await identify(tokens.token);
  if (!may("read", who)) throw new Error("This page needs a token with the right to read");
  switchUser(who);
  restart(tokens);
}

export function signOut(): void {
  switchUser(null);
  restart({ mustAsk: true });
}

const identify = async (token?: string): Promise<Caller> => (await send("logmesh/v1/whoami", {}, token)).json();

/** Runs a request with the current token. Ends the session if the node no longer accepts it. */
export async function withToken<T>(request: (token?: string) => Promise<T>, mayRepeat = true): Promise<T> {
  // Waiting would let the page be drawn before the request leaves.
  const token = isDue(session()) ? await currentToken() : session().token;
  try {
    return await request(token);
  } catch (error) {
    if (!token || !hasStatus(error, 401)) throw error;
    // The token can expire while its request is under way.
    if (mayRepeat && (await currentToken()) !== token) return withToken(request, false);
    if (session().token === token) restart({ ended: `Your session has ended: ${error.message}` });
    throw error;
  }
}

const isDue = ({ refresh_token, renewAt = 0 }: Session): boolean => !!refresh_token && renewAt <= Date.now();

/** Returns the token, after renewing it if that is due. */
export async function currentToken(): Promise<string | undefined> {
  // Tabs take turns, because a provider may accept each refresh token only once.
  if (isDue(session())) await navigator.locks.request(KEY, async () => isDue(session()) && renew(session()));
  return session().token;
}

async function renew(old: Session): Promise<void> {
  const next = await exchange({ refresh_token: old.refresh_token! }, old.token).catch(error =>
    hasStatus(error, 400, 401) ? { token: old.token } : { ...old, renewAt: Date.now() + RENEW_PAUSE },
  );
  // The user may have signed out in the meantime.
  if (session().token === old.token) save(next);
}

addEventListener("storage", ({ key, oldValue, newValue }) => {
  const hasToken = (value: string | null) => !!JSON.parse(value ?? "{}").token;
  if (key === KEY && (hasToken(oldValue) !== hasToken(newValue) || stored(USER) !== user)) location.reload();
});
addEventListener("hashchange", () => LINKED_TOKEN.test(location.hash) && location.reload());
// The Back button can restore a page from before the user signed out.
addEventListener("pageshow", ({ persisted }) => persisted && caller.value && (!session().token || stored(USER) !== user) && location.reload());
