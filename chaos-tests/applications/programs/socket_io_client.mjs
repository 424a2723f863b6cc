// Holds sessions from several addresses, with and without a WebSocket: socket_io_client.mjs PORT [slow]
import assert from "node:assert/strict";
import { Agent } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { io } from "socket.io-client";

const SESSIONS = 24;
// A quiet poll lasts for 25 s, until the server's next ping.
const quietMs = process.argv.includes("slow") ? 35_000 : 0;

async function session(number) {
  const upgrade = number % 2 === 0;
  const agent = new Agent({ localAddress: `127.0.1.${number + 1}` });
  const socket = io(`http://127.0.0.1:${process.argv[2]}`, { agent, upgrade, forceNew: true });
  socket.on("connect_error", assert.fail).on("disconnect", assert.fail);
  const { engine } = socket.io;
  if (upgrade) await new Promise((done, fail) => engine.on("upgrade", done).on("upgradeError", fail));
  for (const pauseMs of [0, 0, quietMs]) {
    await sleep(pauseMs);
    assert.equal(await socket.emitWithAck("echo", number), number);
  }
  return engine.transport.name;
}

console.log(...(await Promise.all(Array.from({ length: SESSIONS }, (_, number) => session(number)))));
process.exit();
