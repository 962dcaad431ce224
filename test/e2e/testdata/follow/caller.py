"""The client of TestProgramsFollow. It runs in a task, and reads its identity for each request.

caller.py load PAUSE        calls each service by its name every PAUSE seconds, and prints a line per request
caller.py tasks SERVICE...  calls each task of the services once, and prints the certificate it serves
caller.py thief SERVICE...  the same, with the certificate and the key from the standard input

A request is a new connection, a full TLS handshake, one question and the right answer. Nothing is
repeated here. Under load, a request to etcd is one run of `etcdctl get`, which needs a quorum.
"""
import contextlib, os, pathlib, socket, ssl, struct, subprocess, sys, threading, time

PATIENCE = 60  # in seconds; a slow answer on a busy machine is no loss

GET = b"GET / HTTP/1.0\r\n\r\n"
LOGIN = b"\0\3\0\0user\0app\0database\0postgres\0\0"
# The port, the question, and a part of the right answer.
SERVICES = {
    "shop_cache": (6379, b"PING\r\n", b"+PONG"),
    "once_cache": (6379, b"PING\r\n", b"+PONG"),
    "etcd": (2379, b"GET /version HTTP/1.0\r\n\r\n", b"etcdserver"),
    "shop_web": (443, GET, b"hello, CN=shop_app"),
    "shop_api": (8443, GET, b"hello, shop_app"),
    "shop_db": (5432, struct.pack("!I", 4 + len(LOGIN)) + LOGIN, b"Z\0\0\0\5I"),  # ReadyForQuery
    "shop_java": (8444, GET, b"hello, CN=shop_app"),
}


@contextlib.contextmanager
def identity(pair=None):
    """Yields the paths of a key with its certificate, and of the bundle. No renewal changes them."""
    version = pathlib.Path("/run/identity/current").resolve()
    with contextlib.ExitStack() as files:
        paths = []
        for data in pair or (version / "combined.pem").read_bytes(), (version / "bundle.pem").read_bytes():
            file = files.enter_context(open(os.memfd_create("identity"), "wb", buffering=0))
            file.write(data)
            paths.append(f"/proc/{os.getpid()}/fd/{file.fileno()}")
        yield paths


class Refused(Exception):
    """The server took the connection, but did not give the right answer."""


def host_name(service):
    """A Java server refuses a handshake that names it with an underscore."""
    return ".".join(reversed(service.split("_"))) + ".svc.warden.internal"


def request(service, address, stolen=None):
    """Returns the server's certificate. A thief does not verify it."""
    port, question, answer = SERVICES[service]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with identity(stolen) as (pair, bundle):
        context.load_cert_chain(pair)
        context.load_verify_locations(bundle)
    if stolen:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with socket.create_connection((address, port), PATIENCE) as plain:
        if service == "shop_db":
            plain.sendall(struct.pack("!II", 8, 80877103))  # SSLRequest
            plain.recv(1)
        try:
            with context.wrap_socket(plain, server_hostname=host_name(service)) as tls:
                certificate, got = tls.getpeercert(binary_form=True), b""
                tls.sendall(question)
                while answer not in got:
                    if not (more := tls.recv(4096)):
                        raise Refused(got)
                    got += more
                return certificate
        except (ssl.SSLError, ConnectionError) as error:
            raise Refused(error)


def etcd_get():
    with identity() as (pair, bundle):
        done = subprocess.run(
            ["etcdctl", "--endpoints=https://etcd:2379", f"--cert={pair}", f"--key={pair}", f"--cacert={bundle}",
             f"--dial-timeout={PATIENCE}s", f"--command-timeout={PATIENCE}s", "get", "greeting"], capture_output=True)
    if b"hello" not in done.stdout:
        raise Refused(done.stderr)


def load(service, pause):
    while True:
        try:
            etcd_get() if service == "etcd" else request(service, host_name(service))
            outcome = "ok"
        except (OSError, Refused) as error:
            outcome = repr(error)
        os.write(1, f"{service} {time.time_ns()} {outcome}\n".encode())
        time.sleep(pause)


def call_tasks(services, stolen=None):
    for service in services:
        try:
            addresses = socket.gethostbyname_ex("tasks." + service)[2]
        except socket.gaierror:  # No task is ready.
            continue
        for address in addresses:
            try:
                print(service, "accepts", request(service, address, stolen).hex())
            except Refused as error:
                print(service, "refuses", repr(error))


if sys.argv[1] == "load":
    for name in SERVICES.keys() - {"once_cache"}:
        threading.Thread(target=load, args=[name, float(sys.argv[2])]).start()
else:
    call_tasks(sys.argv[2:], sys.stdin.buffer.read() if sys.argv[1] == "thief" else None)
