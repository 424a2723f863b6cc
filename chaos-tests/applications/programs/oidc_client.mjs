// Prints an access token of the trial's provider: oidc_client.mjs PORT SCOPE
import assert from "node:assert/strict";

const [port, scope] = process.argv.slice(2);
const response = await fetch(`http://127.0.0.1:${port}/token`, {
  method: "POST",
  headers: { authorization: `Basic ${btoa("shop:test")}` },
  body: new URLSearchParams({ grant_type: "client_credentials", resource: "https://app.test", scope }),
});
const body = await response.json();
assert(response.ok, JSON.stringify(body));
console.log(body.access_token);
