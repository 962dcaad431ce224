// Usage: client.js HOST:PORT...
//
// Calls each port on loopback, and expects a certificate for HOST below trusted.pem.
const fs = require("node:fs");
const net = require("node:net");
const tls = require("node:tls");

console.log(process.version);
const ca = fs.readFileSync("trusted.pem");
for (const address of process.argv.slice(2)) {
  const [host, port] = address.split(":");
  const socket = net.connect(port, "127.0.0.1");
  const conn = tls.connect({ socket, host, ca }, () => conn.write("GET / HTTP/1.0\r\n\r\n"));
  conn.on("error", (refusal) => console.log(port, refusal.message));
  conn.resume();
}
