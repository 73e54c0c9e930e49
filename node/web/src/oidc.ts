// Gets tokens from an OpenID Connect provider: the authorization code flow with PKCE (RFC 7636).

import type { Narrow } from "./narrow";
import type * as api from "./openapi";
import { HOME, send } from "./send";

export type Provider = Record<"url" | "client_id" | "scope", string>;
type Login = Narrow<api.Answers["GET login"], { provider: Provider | null }>;
/** Only the answer to a refresh can lack a token. */
type Granted = Narrow<api.Answers["POST login"], { expires_in?: number }>;

export interface Tokens {
  token: string;
  refresh_token?: string;
  /** When to get a new token, in milliseconds by this browser's clock. */
  renewAt?: number;
}

const PATH = "logmesh/v1/login";
const ATTEMPT = "logmesh.attempt";
/** The part of a token's lifetime after which it is renewed. */
const RENEW_AFTER = 0.8;
/** The lifetime to assume if a refresh gives no token. */
const RETRY_SECONDS = 60;

export const findProvider = async (): Promise<Provider | null> =>
  ((await (await send(PATH)).json()) as Login).provider;

/** Opens the provider's page. With `mustAsk`, it asks for a password even if it knows this browser. */
export async function visitProvider({ url, client_id, scope }: Provider, mustAsk: boolean): Promise<void> {
  if (!isSecureContext) throw new Error("Open this page with https:// to sign in with the provider");
  const [state, nonce, code_verifier] = [random(), random(), random()];
  sessionStorage.setItem(ATTEMPT, JSON.stringify({ state, nonce, code_verifier, from: location.href, entry: history.state }));
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(code_verifier));
  const challenge = { code_challenge: base64url(new Uint8Array(digest)), code_challenge_method: "S256" };
  const params = { response_type: "code", client_id, scope, redirect_uri: HOME.href, state, nonce, ...challenge };
  const target = new URL(url);
  for (const [name, value] of Object.entries(params)) target.searchParams.set(name, value);
  // Google does not know the prompt `login`.
  const ask = target.hostname === "accounts.google.com" ? "select_account" : "login";
  if (mustAsk) target.searchParams.set("prompt", [ask, ...target.searchParams.getAll("prompt")].join(" "));
  location.assign(target);
}

/** Returns tokens if the provider has sent the browser back. Restores the address from before the visit. */
export async function returnFromProvider(): Promise<Tokens | null> {
  const params = new URLSearchParams(location.search);
  if (!params.has("state")) return null;
  const { state, nonce, code_verifier, from = HOME, entry } = JSON.parse(sessionStorage.getItem(ATTEMPT) ?? "{}");
  sessionStorage.removeItem(ATTEMPT);
  history.replaceState(entry, "", from);
  // Otherwise, a link could sign its reader in to the account of an attacker.
  if (params.get("state") !== state) return null;
  const code = params.get("code");
  if (!code) throw new Error(`The provider has refused: ${params.get("error_description") ?? params.get("error")}`);
  return exchange({ code, code_verifier, nonce, redirect_uri: HOME.href });
}

/** Exchanges a code or a refresh token for new tokens. If a refresh gives no token, `old` stays until it expires. */
export async function exchange(form: Record<string, string>, old?: string): Promise<Tokens> {
  const response = await send(PATH, { method: "POST", body: new URLSearchParams(form) });
  const { token = old, refresh_token, expires_in = RETRY_SECONDS }: Granted = await response.json();
  const renewAt = Date.now() + expires_in * 1000 * RENEW_AFTER;
  return { token: token!, refresh_token: refresh_token ?? form.refresh_token, renewAt };
}

/** Returns a token as a subprotocol of a WebSocket, which cannot contain characters such as `/` and `=`. */
export const subprotocolOf = (token: string): string =>
  /^[\w.~-]+$/.test(token) ? `bearer.${token}` : `bearer64.${base64url(new TextEncoder().encode(token))}`;

const random = (): string => base64url(crypto.getRandomValues(new Uint8Array(32)));

const base64url = (bytes: Uint8Array): string =>
  btoa(String.fromCharCode(...bytes))
    .replaceAll("+", "-")
    .replaceAll("/", "_")
    .replaceAll("=", "");
