// The parts of the header that show the tenant and the person who is signed in.

import { render, type VNode } from "preact";
import { moment, visible, zoneName } from "./format";
import { tenant } from "./node";
import { addressFor, place } from "./search";
import { caller, may, session, signOut } from "./session";
import { SignIn } from "./signin";

/** Returns the address of the current place for another tenant. Loading it discards the lines of this one. */
function addressIn(name: string): string {
  const url = new URL(addressFor({ ...place.value, line: null }), location.href);
  url.searchParams.set("tenant", name);
  return url.href;
}

export function Tenant(): VNode | null {
  const who = caller.value;
  const current = tenant.value || "default";
  const label = (
    <>
      <span class="wide">Tenant</span> <b>{current}</b>
    </>
  );
  if (!who || who.tenants?.join() === current) return tenant.value ? <span class="btn still wide">{label}</span> : null;
  const names = who.tenants ?? ["default", ...(may("admin") ? ["logmesh:audit"] : [])];
  const submit = (event: Event) => {
    event.preventDefault();
    location.assign(addressIn((event.target as HTMLElement).querySelector("input")!.value.trim()));
  };
  return (
    <>
      <button type="button" class="btn opens" id="tenant" popovertarget="tenants">
        {label}
      </button>
      <form class="pop" id="tenants" popover="auto" onSubmit={submit}>
        {!who.tenants && <input aria-label="Name of a tenant" placeholder="Name of a tenant" required autofocus />}
        {names.map(name => (
          <a key={name} href={addressIn(name)} aria-current={name === current}>
            {name}
          </a>
        ))}
      </form>
    </>
  );
}

export function Account(): VNode | null {
  if (!caller.value) return null;
  const { name, rights, tenants, selector, expires } = caller.value;
  const facts = {
    Name: name,
    Rights: rights.join(", "),
    Tenants: tenants?.join(", ") ?? "all",
    Streams: selector,
    Expires: expires && !session().refresh_token && `${moment(Date.parse(expires))} ${zoneName(Date.parse(expires))}`,
  };
  // The name of a person ends with the provider's id for them.
  const short = visible(name.replace(/ \(.*\)$/, "")) || "Token";
  return (
    <>
      {selector && (
        <span class="btn still wide" title="Your token reads only these streams.">
          Only <b class="mono">{selector}</b>
        </span>
      )}
      <button type="button" class="btn opens" id="who" popovertarget="account" aria-label={`Signed in: ${short}`}>
        <b>{short}</b>
      </button>
      <div class="pop" id="account" popover="auto">
        <dl>
          {Object.entries(facts).map(
            ([term, text]) =>
              text && (
                <div key={term}>
                  <dt class="dim">{term}</dt>
                  <dd>{visible(text)}</dd>
                </div>
              ),
          )}
        </dl>
        <button type="button" onClick={session().token ? signOut : () => render(<SignIn />, document.body)}>
          {session().token ? "Sign out" : "Use a token"}
        </button>
      </div>
    </>
  );
}
