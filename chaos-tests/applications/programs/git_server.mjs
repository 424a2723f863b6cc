// Serves the repositories in the working directory with git's own CGI program.
import { spawnSync } from "node:child_process";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";

createServer(async (request, response) => {
  if (request.headers.authorization !== `Basic ${btoa("ada:test")}`) {
    return response.writeHead(401, { "www-authenticate": 'Basic realm="git"' }).end();
  }
  const [path, query] = request.url.split("?");
  const env = {
    ...process.env,
    GIT_PROJECT_ROOT: process.cwd(),
    GIT_HTTP_EXPORT_ALL: "1",
    GIT_PROTOCOL: request.headers["git-protocol"],
    REMOTE_USER: "ada",
    REQUEST_METHOD: request.method,
    PATH_INFO: path,
    QUERY_STRING: query,
    CONTENT_TYPE: request.headers["content-type"],
    HTTP_CONTENT_ENCODING: request.headers["content-encoding"],
  };
  const input = await buffer(request);
  const { stdout } = spawnSync("git", ["http-backend"], { env, input, maxBuffer: 20e6 });
  const end = stdout.indexOf("\r\n\r\n");
  const lines = stdout.toString("latin1", 0, end).split("\r\n");
  const { Status = "200", ...headers } = Object.fromEntries(lines.map((line) => line.split(": ")));
  response.writeHead(parseInt(Status), headers).end(stdout.subarray(end + 4));
}).listen(process.argv[2], "127.0.0.1");
