// Sends the commands of each line with a library, as src/decisions/client.rs describes: redis_client.mjs LIBRARY [TOKEN]
import { createInterface } from "node:readline";

const [library, password] = process.argv.slice(2);

const libraries = {
  async ioredis() {
    const { Redis } = await import("ioredis");
    const client = new Redis({ port: 9603, password });
    return async (commands) => {
      if (commands.length === 1) return [await client.call(...commands[0])];
      const results = await client.pipeline(commands.map((words) => ["call", ...words])).exec();
      return results.map(([error, reply]) => error ?? reply);
    };
  },
  async "node-redis"() {
    const { createClient } = await import("redis");
    const client = await createClient({ url: "redis://127.0.0.1:9603", password }).connect();
    // The commands of one tick form a pipeline.
    return (commands) => Promise.all(commands.map((words) => client.sendCommand(words).catch((error) => error)));
  },
};

let connected;
for await (const line of createInterface({ input: process.stdin })) {
  const commands = line.split("\t").map((command) => command.split(" "));
  connected ??= libraries[library]();
  const replies = await connected.then((send) => send(commands)).catch((error) => commands.map(() => error));
  console.log(replies.map((reply) => (reply instanceof Error ? `error: ${reply.message}` : reply)).join("\t"));
}
