// Lets a page in Chromium call the gate from another origin: cors_client.mjs PORT
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

const gate = `http://127.0.0.1:${process.argv[2]}`;
const service = "http://127.0.0.1:9000";
// Each origin makes its calls in turn. Every call needs a preflight.
const visits = [
  {
    origin: "http://127.0.0.1:7000",
    expected: {
      [`${service}/own-cors`]: "200",
      [`${gate}/own-cors`]: "200",
      // The gate provides CORS for this path, and limits it to two requests.
      [`${service}/echo`]: "blocked",
      [`${gate}/echo/1`]: "200",
      [`${gate}/echo/2`]: "200",
      [`${gate}/echo/3`]: "429 with Retry-After",
    },
  },
  {
    origin: "http://localhost:7000",
    expected: { [`${gate}/own-cors`]: "blocked", [`${gate}/echo`]: "blocked" },
  },
];

// This function runs in the browser.
async function page(urls) {
  const seen = {};
  for (const url of urls) {
    seen[url] = await fetch(url, { method: "PUT", credentials: "include", headers: { "x-token": "1" } }).then(
      ({ status, headers }) => status + (headers.has("retry-after") ? " with Retry-After" : ""),
      () => "blocked",
    );
  }
  const next = await fetch("/", { method: "POST", body: JSON.stringify(seen) });
  location = await next.text();
}

async function respond(request, response) {
  if (request.method === "GET") {
    const urls = JSON.stringify(Object.keys(visits[0].expected));
    return response.setHeader("content-type", "text/html").end(`<script>(${page})(${urls})</script>`);
  }
  const { origin, expected } = visits.shift();
  assert.deepEqual(await json(request), expected);
  console.log(origin, expected);
  if (visits.length === 0) process.exit();
  response.end(visits[0].origin);
}

createServer(respond).listen(7000, "127.0.0.1", () => {
  const flags = ["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking"];
  if (process.getuid() === 0) flags.push("--no-sandbox");
  // With a port for debugging, the browser stays open after the page has loaded.
  flags.push("--remote-debugging-port=0", "--user-data-dir=/run/chromium", "--log-level=3");
  const browser = spawn("chromium", [...flags, visits[0].origin]);
  browser.stderr.pipe(process.stderr);
  browser.on("exit", () => assert.fail("Chromium has ended"));
});
