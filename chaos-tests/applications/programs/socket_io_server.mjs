// A socket.io server, whose sessions exist only in this process.
import { createServer } from "node:http";
import { Server } from "socket.io";

new Server(createServer().listen(process.argv[2], "127.0.0.1")).on("connection", (socket) => {
  console.log(`session for ${socket.handshake.headers.host}`);
  socket.on("echo", (message, acknowledge) => acknowledge(message));
});
