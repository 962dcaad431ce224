// Usage: server.js PORT
//
// Serves company.pem on loopback to clients that have a certificate below trusted.pem.
const fs = require("node:fs");
const https = require("node:https");

const [ca, cert, key] = ["trusted.pem", "company.pem", "key.pem"].map((name) => fs.readFileSync(name));
https.createServer({ ca, cert, key, requestCert: true }, (_, response) => response.end()).listen(process.argv[2], "127.0.0.1");
