// Commands that people copy into a shell.

import type { VNode } from "preact";
import { tenant } from "./node";
import { HOME } from "./send";
import { caller } from "./session";
import { copy } from "./toast";

/** Quotes text for a shell. The tenant comes from the address, which a link can set. */
export const shellWord = (text: string): string =>
  /^[\w.:/-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

/** The address of the node, as this browser reaches it. */
export const NODE = HOME.href.replace(/\/$/, "");

/** Returns the flag for the address of a node, unless commands use that by default. */
export const nodeFlag = (url = NODE, flag = "node"): string =>
  /^http:\/\/(127\.0\.0\.1|localhost):3100$/.test(url) ? "" : ` --${flag} ${shellWord(url)}`;

export const tenantFlag = (): string => (tenant.value ? ` --tenant ${shellWord(tenant.value)}` : "");

/** Returns the flags of a command for admins. If the node requires tokens, they are those for its own host. */
export function adminFlags(): string {
  const host = caller.value?.host;
  // A certificate has the name that the browser uses.
  return host ? `${nodeFlag(host.cert_file ? NODE : host.url)} --token-file ${shellWord(host.token_file)}` : nodeFlag();
}

export const Command = ({ text, children }: { text: string; children: string }): VNode => (
  <p class="cmd">
    <code>{text}</code>
    <button type="button" class="btn" aria-label={`Copy ${text}`} onClick={() => copy(text, "Command")}>
      Copy
    </button>
    <span>
      {children} {text.includes(" --token-file ") && "Run it on the host of this node."}
    </span>
  </p>
);
