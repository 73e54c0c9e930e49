// The form for signing in, with the provider or with a token.

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { findProvider, type Provider, visitProvider } from "./oidc";
import { session, signIn } from "./session";
import { nodeFlag } from "./shell";

export function SignIn({ reason = session().ended }: { reason?: string }): VNode {
  const [provider, setProvider] = useState<Provider | null>(null);
  const [problem, setProblem] = useState(reason);
  const field = useRef<HTMLInputElement>(null);
  const report = ({ message }: Error) => setProblem(message);
  useEffect(() => {
    field.current!.focus();
    findProvider().then(setProvider, report);
  }, []);
  const submit = (event: Event) => {
    event.preventDefault();
    const token = field.current!.value.trim();
    if (/^[!-~]+$/.test(token)) signIn({ token }).catch(report);
    else setProblem("Paste only the token. It is one word of ASCII characters");
  };
  return (
    <main class="empty signin">
      <form onSubmit={submit}>
        <h1>Sign in to Logmesh</h1>
        <p>{location.host}</p>
        {problem && <p role="alert">{problem}</p>}
        {provider && (
          <button
            type="button"
            class="btn go"
            onClick={() => visitProvider(provider, !!session().mustAsk).catch(report)}
          >
            Continue with {new URL(provider.url).hostname}
          </button>
        )}
        <label for="token">{provider ? "Or paste a token" : "Paste a token"}</label>
        <div class="entry">
          <input ref={field} id="token" type="password" class="mono" placeholder="lm_…" autocomplete="off" required />
          <button class={provider ? "btn box" : "btn go"}>Sign in</button>
        </div>
        <p class="dim">
          An administrator makes one with <code>logmesh token create --right read{nodeFlag()}</code>. If the node requires tokens, the
          first one is in the file <code>admin.token</code> in its data directory.
        </p>
      </form>
    </main>
  );
}
