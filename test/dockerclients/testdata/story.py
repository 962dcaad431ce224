"""python3-docker manages a service. The library sends nulls, lower-case modes and filters as lists."""

import os
import time

import docker
from docker.types import ConfigReference, EndpointSpec, Healthcheck, Resources, RestartPolicy
from docker.types import SecretReference, ServiceMode, UpdateConfig

IMAGE = os.environ["IMAGE"]
client = docker.from_env(version="auto", timeout=120)


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def refused(status, call, *args, **kwargs):
    """Returns the message with which the call fails."""
    try:
        call(*args, **kwargs)
    except docker.errors.APIError as e:
        equal(e.status_code, status)
        return e.explanation
    raise AssertionError(f"{call.__name__}{args} succeeded, want {status}")


def until(ask):
    deadline = time.monotonic() + 120
    while not (answer := ask()):
        assert time.monotonic() < deadline, f"the wait has failed; the tasks are {client.api.tasks()}"
        time.sleep(0.1)
    return answer


def running(n, image):
    """Waits until the service has n tasks, which all run the image, and returns their IDs."""

    def ask():
        tasks = web.tasks(filters={"desired-state": "running"})
        states = [(t["Status"]["State"], t["Spec"]["ContainerSpec"]["Image"].split("@")[0]) for t in tasks]
        return states == [("running", image)] * n and {t["ID"] for t in tasks}

    return until(ask)


def change(call):
    """Repeats a change that met a newer version, as the library's users do."""

    def ask():
        web.reload()
        try:
            return call() or True
        except docker.errors.APIError as e:
            if not e.explanation.endswith("update out of sequence"):
                raise

    until(ask)


assert client.ping()
equal(client.info()["Swarm"]["ControlAvailable"], True)
equal(client.swarm.attrs["ID"], client.info()["Swarm"]["Cluster"]["ID"])
(worker,) = client.nodes.list(filters={"role": "worker"})
equal(worker.attrs["Description"]["Hostname"], "w1")
worker.update({**worker.attrs["Spec"], "Labels": {"rack": "a"}})

events = client.events(decode=True, filters={"type": "service"})
network = client.networks.create("front", driver="overlay", labels={"tier": "web"})
secret = client.secrets.create(name="password", data=b"hunter2")
config = client.configs.create(name="settings", data=b"port = 8000")
assert "Data" not in client.secrets.get("password").attrs["Spec"]
equal([n.id for n in client.networks.list(filters={"label": "tier=web"})], [network.id])

web = client.services.create(
    IMAGE + ":1",
    name="web",
    env=["A=1"],
    labels={"tier": "web"},
    mode=ServiceMode("replicated", 1),
    networks=["front"],
    constraints=["node.labels.rack==a"],
    secrets=[SecretReference(secret.id, secret.name)],
    configs=[ConfigReference(config.id, "settings", filename="/etc/app.conf")],
    mounts=["data:/data:rw"],
    resources=Resources(mem_limit=64 << 20),
    restart_policy=RestartPolicy("any"),
    update_config=UpdateConfig(parallelism=0, monitor=10**9),
    healthcheck=Healthcheck(test=["CMD", "true"], interval=10**9),
    endpoint_spec=EndpointSpec(ports={8081: (8000, "tcp", "host")}),
)
event = next(e for e in events if e["Actor"]["ID"] == web.id)
equal((event["Action"], event["Actor"]["Attributes"]["name"]), ("create", "web"))
first = running(1, IMAGE + ":1")
equal([s.id for s in client.services.list(filters={"label": ["tier=web"], "mode": "replicated"})], [web.id])
equal(until(lambda: b"".join(web.logs(stdout=True))), b"version 1\n")

# Three ways to post the service back, and a scale. None of them replaces the task.
spec, stale = web.attrs["Spec"], web.version
template = client.services.get("web", insert_defaults=True).attrs["Spec"]["TaskTemplate"]
change(lambda: web.update())
change(lambda: web.update(labels={"tier": "shop"}))
change(
    lambda: client.api.update_service(
        web.id,
        web.version,
        web.attrs["Spec"]["TaskTemplate"],
        name="web",
        labels=web.attrs["Spec"]["Labels"],
        mode=spec["Mode"],
        update_config=spec["UpdateConfig"],
        endpoint_spec=EndpointSpec(mode="vip", ports={8081: (8000, "tcp", "host")}),
    )
)
change(lambda: web.scale(1))
web.reload()
equal(web.attrs["Spec"]["Labels"]["tier"], "shop")
equal(client.services.get("web", insert_defaults=True).attrs["Spec"]["TaskTemplate"], template)
if "WARDEN_HOST" in os.environ:  # Swarm replaces the task, because the library posts the defaults.
    assert web.attrs.get("UpdateStatus") is None, web.attrs["UpdateStatus"]
    equal({t["ID"] for t in web.tasks()}, first)
message = refused(500, client.api.update_service, web.id, stale, name="web", fetch_current_spec=True)
assert message.endswith("update out of sequence"), message

change(lambda: web.update(image=IMAGE + ":2", endpoint_spec=EndpointSpec(mode="vip", ports={})))
second = running(1, IMAGE + ":2")
assert not second & first
change(lambda: web.scale(2))
assert running(2, IMAGE + ":2") > second
change(web.force_update)
until(lambda: not running(2, IMAGE + ":2") & second)

refused(409, client.services.create, IMAGE + ":1", name="web")
refused(400, secret.remove)
web.remove()
next(e for e in events if e["Action"] == "remove")
events.close()
refused(404, client.services.get, "web")
worker.reload()
worker.update({**worker.attrs["Spec"], "Labels": {}})
