// An OpenID provider with one machine client, and a signing key that is new at each start.
import { generateKeyPairSync } from "node:crypto";
import Provider from "oidc-provider";

const port = process.argv[2];
const { privateKey } = generateKeyPairSync("rsa", {
  modulusLength: 2048,
  privateKeyEncoding: { format: "jwk" },
});

new Provider(`http://127.0.0.1:${port}`, {
  jwks: { keys: [privateKey] },
  clients: [
    {
      client_id: "shop",
      client_secret: "test",
      grant_types: ["client_credentials"],
      redirect_uris: [],
      response_types: [],
    },
  ],
  features: {
    clientCredentials: { enabled: true },
    resourceIndicators: {
      getResourceServerInfo: () => ({ scope: "read write", accessTokenFormat: "jwt" }),
    },
  },
}).listen(port, "127.0.0.1");
