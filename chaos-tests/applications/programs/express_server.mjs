// An Express application for web_client.py, cors_client.mjs and the trial of paths.
import { createHash } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import express from "express";

const app = express();

app.use("/echo", (request, response) => {
  const { method, originalUrl, query, headers } = request;
  response.json([method, originalUrl, query, headers.host, headers.cookie, headers.tenant_id]);
});
app.post("/upload", express.raw({ type: () => true, limit: "20mb" }), (request, response) => {
  response.send(createHash("sha256").update(request.body).digest("hex"));
});
app.get("/login", (_, response) => response.cookie("a", "1").cookie("b", "2").redirect("/echo"));
app.get("/wait", async (request, response) => {
  await sleep(1000 * request.query.seconds);
  response.send("done");
});
app.get("/events", async (request, response) => {
  response.type("text/event-stream").write("data: first\n\n");
  await sleep(1000 * request.query.seconds);
  response.end("data: last\n\n");
});
app.use("/files", express.static("."));
app.use("/own-cors", (request, response) => {
  response.set({
    "access-control-allow-origin": "http://127.0.0.1:7000",
    "access-control-allow-credentials": "true",
    "access-control-allow-methods": "PUT",
    "access-control-allow-headers": "x-token",
  });
  response.send(request.method);
});

const area = (name) => (_, response) => response.set("x-area", name).end();
app.use("/admin/public", area("open"));
app.use(["/admin", "/api/private"], area("guarded"));
app.use(area("open"));

app.listen(process.argv[2], "127.0.0.1");
