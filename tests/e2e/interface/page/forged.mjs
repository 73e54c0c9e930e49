// Bearer tokens of a provider: valid and forged ones, new keys, and an outage. The client has a secret.

import assert from "node:assert/strict";
import { constants, createHmac, createPublicKey, sign } from "node:crypto";
import { nodes, run } from "./browser.mjs";
import { call, issuer, newKey, signInAs, startProvider } from "./provider.mjs";

const [rsa, next] = [newKey("rsa"), newKey("next")];
const curves = {
  ES256: newKey("p256", "ec", { namedCurve: "P-256" }),
  ES384: newKey("p384", "ec", { namedCurve: "P-384" }),
  EdDSA: newKey("ed", "ed25519", {}),
};
const now = Math.floor(Date.now() / 1000);
const encode = value => Buffer.from(JSON.stringify(value)).toString("base64url");
const payload = claims => encode({ iss: issuer, aud: "logmesh", sub: "ada", exp: now + 3600, groups: ["shop"], ...claims });

function jwt(claims, { alg = "RS256", key = rsa, ...header } = {}) {
  const signed = `${encode({ alg, kid: key.kid, ...header })}.${payload(claims)}`;
  const pss = alg.startsWith("PS") && { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: alg.slice(2) / 8 };
  const options = { key, format: "jwk", dsaEncoding: "ieee-p1363", ...pss };
  const signature = sign(alg === "EdDSA" ? null : `sha${alg.slice(2)}`, Buffer.from(signed), options);
  return `${signed}.${signature.toString("base64url")}`;
}

async function check(what, token, expected, { path = "/loki/api/v1/labels", ...options } = {}) {
  const { status, text } = await call(path, { token, ...options });
  // After many bad tokens from one address, a 401 becomes a 429.
  assert.equal(status === 429 ? 401 : status, expected, `${what}: ${text}`);
}

function forgeries() {
  const publicKey = key => createPublicKey({ key, format: "jwk" });
  const symmetric = `${encode({ alg: "HS256", kid: "rsa" })}.${payload()}`;
  const hmac = createHmac("sha256", publicKey(rsa).export({ type: "spki", format: "pem" })).update(symmetric);
  const own = { jwk: publicKey(next).export({ format: "jwk" }), jku: `${issuer}/planted` };
  return {
    "no algorithm": `${encode({ alg: "none" })}.${payload()}.`,
    "no signature": jwt().replace(/[^.]+$/, ""),
    "the public key as a secret": `${symmetric}.${hmac.digest("base64url")}`,
    "a signature of zeros": `${encode({ alg: "ES256", kid: "p256" })}.${payload()}.${"A".repeat(86)}`,
    "changed claims": jwt().replace(payload(), payload({ groups: ["operators"] })),
    "its own key": jwt({}, { key: next, kid: "rsa", ...own }),
    "another type of key": jwt({}, { kid: "p256" }),
    "a critical extension": jwt({}, { crit: ["b64"] }),
    "another issuer": jwt({ iss: `${issuer}/` }),
    "another audience": jwt({ aud: ["grafana"] }),
    "no audience": jwt({ aud: undefined }),
    "a past expiry": jwt({ exp: now - 1 }),
    "an absurd expiry": jwt({ exp: -1e300 }),
    "no expiry": jwt({ exp: undefined }),
    "a future start": jwt({ nbf: now + 3000 }),
    "a logout token": jwt({ events: {} }),
    "only dots": "..",
  };
}

/** Signs in with a browser, while the form for the node is changed. */
async function tamper(page, change, expected) {
  await page.route("**/v1/login", route => {
    const form = Object.fromEntries(new URLSearchParams(route.request().postData() ?? ""));
    return route.continue(form.code ? { postData: `${new URLSearchParams({ ...form, ...change })}` } : {});
  });
  await signInAs(page, "shop");
  await page.getByText(expected).waitFor();
}

await run(async open => {
  await check("before the provider runs", jwt(), 503);
  let provider = await startProvider([rsa, ...Object.values(curves)]);
  for (const alg of ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", ...Object.keys(curves)])
    await check(alg, jwt({}, { alg, key: curves[alg] }), 200);
  await check("no key id", jwt({ aud: ["other", "logmesh"] }, { kid: undefined }), 200);
  await check("another tenant", jwt(), 403, { tenant: "web" });
  await check("no group", jwt({ groups: [] }), 403);
  const [both, path] = [jwt({ groups: ["shop", "web"] }), "/loki/api/v1/delete"];
  await check("its own right", both, 200, { path, tenant: "shop" });
  await check("the right of another group", both, 403, { path, tenant: "web" });
  await check("not an admin", both, 403, { path: "/logmesh/v1/tokens" });
  await check("an admin", jwt({ groups: "operators" }), 200, { path: "/logmesh/v1/tokens" });

  const browser = () => open(nodes[0], { ignoreHTTPSErrors: true });
  await tamper(await browser(), { code_verifier: "x".repeat(43) }, "the provider has refused");
  await tamper(await browser(), { nonce: "other" }, "belongs to another attempt");

  for (const [what, token] of Object.entries(forgeries())) await check(what, token, 401);
  assert.equal(provider.requests["/planted"], undefined);
  const unknown = Array.from({ length: 50 }, (_, n) => jwt({}, { kid: `${n}` }));
  const [begun, fetches] = [performance.now(), provider.requests["/jwks"]];
  await Promise.all(unknown.map(token => check("an unknown key", token, 401)));
  assert(provider.requests["/jwks"] - fetches <= 2 + (performance.now() - begun) / 2000, "one fetch in two seconds");

  await provider.stop();
  await check("a new key during an outage", jwt({}, { key: next }), 503);
  await check("a known key during an outage", jwt(), 200);
  provider = await startProvider([next]);
  await check("a new key", jwt({}, { key: next }), 200);
  await check("a withdrawn key", jwt(), 401);
});
