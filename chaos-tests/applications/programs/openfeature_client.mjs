// Checks the flags of openfeature_edge.toml, and prints each user's arm and value: openfeature_client.mjs SDK PORT TOKEN USER...
import assert from "node:assert/strict";

const [sdk, port, token, ...users] = process.argv.slice(2);
const baseUrl = `http://127.0.0.1:${port}`;

function expect(details, value, reason, error) {
  assert.deepEqual([details.value, details.reason, details.errorCode], [value, reason, error], JSON.stringify(details));
  assert.ok(!details.variant, details.variant);
}

// Each function makes the checks that concern only its SDK, and returns the SDK with a working provider.
const sdks = {
  async server() {
    const { OpenFeature } = await import("@openfeature/server-sdk");
    const { OFREPProvider } = await import("@openfeature/ofrep-provider");
    const connect = (token) =>
      OpenFeature.setProviderAndWait(new OFREPProvider({ baseUrl, headers: [["Authorization", `Bearer ${token}`]] }));
    await connect("wrong");
    const refused = await OpenFeature.getClient().getStringDetails("checkout", "fallback", { targetingKey: "bystander" });
    expect(refused, "fallback", "ERROR", "GENERAL");
    await connect(token);
    return OpenFeature;
  },
  // A page sends no token, since the route adds it.
  async web() {
    const { OpenFeature } = await import("@openfeature/web-sdk");
    const { OFREPWebProvider } = await import("@openfeature/ofrep-web-provider");
    const statuses = [];
    async function fetchImplementation(...request) {
      const response = await fetch(...request);
      statuses.push(response.status);
      return response;
    }
    // The cache needs the storage of a browser.
    await OpenFeature.setProviderAndWait(new OFREPWebProvider({ baseUrl, fetchImplementation, cacheMode: "disabled" }));
    await OpenFeature.setContext({ plan: "gold" });
    assert.deepEqual(statuses, [200, 304]);
    return OpenFeature;
  },
};

const OpenFeature = await sdks[sdk]();
const client = OpenFeature.getClient();
for (const [type, flag, fallback, value] of [
  ["String", "checkout", "fallback", "classic"],
  ["String", "text", "fallback", 'Grüße "☃"'],
  ["String", "empty", "fallback", ""],
  ["Boolean", "on", false, true],
  ["Boolean", "off", true, false],
  ["Number", "count", 1, -7],
  ["Number", "zero", 1, 0],
  ["Number", "ratio", 1, 2],
  ["Object", "theme", {}, { color: "red", sizes: [1, 2.5] }],
]) {
  expect(await client[`get${type}Details`](flag, fallback), value, "STATIC");
}
expect(await client.getStringDetails("unknown", "fallback"), "fallback", "ERROR", "FLAG_NOT_FOUND");
expect(await client.getNumberDetails("text", 1), 1, "ERROR", "TYPE_MISMATCH");

for (const targetingKey of users) {
  await OpenFeature.setContext({ targetingKey });
  const details = await client.getStringDetails("checkout", "fallback");
  assert.deepEqual([details.reason, details.flagMetadata], ["SPLIT", { experiment: "checkout-1" }]);
  console.log(details.variant, details.value);
}
await OpenFeature.close();
