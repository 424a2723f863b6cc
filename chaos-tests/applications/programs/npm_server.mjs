// The smallest registry that npm can publish to. A scoped name is one segment: `/@scope%2fname`.
import express from "express";

const packages = new Map();
const app = express();

app.put("/:name", express.json(), (request, response) => {
  if (request.headers.authorization !== "Bearer test") return response.sendStatus(401);
  packages.set(request.params.name, request.body);
  response.status(201).json({});
});
app.get("/:name", ({ params }, response, next) => {
  if (!packages.has(params.name)) return next();
  response.json(packages.get(params.name));
});
app.get("/:scope/:name/-/*file", ({ params }, response) => {
  const [archive] = Object.values(packages.get(`${params.scope}/${params.name}`)._attachments);
  response.send(Buffer.from(archive.data, "base64"));
});

app.listen(process.argv[2], "127.0.0.1");
