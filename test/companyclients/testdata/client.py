# Usage: client.py HOST:PORT...
#
# Calls each port on loopback, and expects a certificate for HOST below trusted.pem.
import socket
import ssl
import sys

print(sys.version)
context = ssl.create_default_context(cafile="trusted.pem")
for address in sys.argv[1:]:
    host, port = address.split(":")
    try:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port)), server_hostname=host) as conn:
            conn.sendall(b"GET / HTTP/1.0\r\n\r\n")
            conn.recv(1)
    except ssl.SSLCertVerificationError as refusal:
        print(port, refusal.verify_message)
