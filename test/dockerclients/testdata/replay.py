"""Replays requests that Terraform's provider and Portainer make, as their public source shows them.

usage: replay.py STEP

Each step prints what the client would go on to use, so that the answers of Swarm and of Warden can
be compared. An answer that would stop the client ends the program with an error.
"""

import base64
import http.client
import json
import os
import socket
import sys

IMAGE = os.environ["IMAGE"]
SECOND = 10**9


def call(method, path, body=None, tolerated=()):
    connection = http.client.HTTPConnection("docker")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(os.environ["DOCKER_HOST"].removeprefix("unix://"))
    connection.request(method, "/v1.41" + path, None if body is None else json.dumps(body), {"Content-Type": "application/json"})
    answer = connection.getresponse()
    text = answer.read().decode()
    if answer.status >= 300 and not any(phrase in text for phrase in tolerated):
        sys.exit(f"{method} {path} = {answer.status} {text}")
    return json.loads(text or "null")


def update(kind, name, spec):
    """Posts a spec for the version that the object has."""
    version = call("GET", f"/{kind}/{name}")["Version"]["Index"]
    return call("POST", f"/{kind}/{name}/update?version={version}", spec)


def differences(path, posted, read):
    """Yields a line for each posted value that has not come back, and for each added label."""
    if isinstance(posted, dict) and not path.endswith("Labels"):
        for key, value in posted.items():
            yield from differences(f"{path}.{key}", value, (read or {}).get(key))
    elif isinstance(posted, list) and len(posted) == len(read or []):
        for i, value in enumerate(posted):
            yield from differences(f"{path}.{i}", value, read[i])
    elif (posted or path.endswith("Labels")) and (posted or None) != (read or None):
        yield f"{path}: {json.dumps(read)} -> {json.dumps(posted)}"


# The provider fills every block of its schema, so its specs have many empty values.
LABELS = {"managed-by": "terraform"}
DATA = base64.b64encode(b"value").decode()
NETWORK = {"Name": "tf", "CheckDuplicate": False, "Driver": "overlay", "Scope": "", "EnableIPv6": False, "Internal": False, "Attachable": True,
           "Ingress": False, "ConfigOnly": False, "ConfigFrom": None, "Options": None, "Labels": LABELS,
           "IPAM": {"Driver": "default", "Options": None, "Config": [{"Subnet": "10.91.0.0/24"}]}}
SECRET = {"Name": "tf-secret", "Labels": LABELS, "Data": DATA}
CONFIG = {"Name": "tf-config", "Labels": None, "Data": DATA}


def terraform_service(replicas):
    def file(noun, name):
        found = call("GET", f"/{noun.lower()}s/{name}")
        return [{noun + "ID": found["ID"], noun + "Name": name, "File": {"Name": "/etc/" + name, "UID": "0", "GID": "0", "Mode": 0o444}}]

    policy = {"Parallelism": 1, "Delay": 0, "FailureAction": "pause", "Monitor": 5 * SECOND, "MaxFailureRatio": 0, "Order": "stop-first"}
    return {
        "Name": "tf", "Labels": LABELS, "Mode": {"Replicated": {"Replicas": replicas}}, "UpdateConfig": policy, "RollbackConfig": policy,
        "EndpointSpec": {"Mode": "vip", "Ports": [
            {"Name": "http", "Protocol": "tcp", "TargetPort": 8000, "PublishedPort": 8091, "PublishMode": "ingress"}]},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": IMAGE + ":1", "Labels": {}, "Env": ["B=2", "A=1"], "StopGracePeriod": 10 * SECOND, "Healthcheck": {}, "DNSConfig": {},
                "Hosts": ["10.0.0.9 db"], "Isolation": "default", "Mounts": [{"Type": "tmpfs", "Target": "/scratch"}],
                "Secrets": file("Secret", "tf-secret"), "Configs": file("Config", "tf-config")},
            "Resources": {"Limits": {"MemoryBytes": 64 << 20}}, "ForceUpdate": 0, "Runtime": "",
            "RestartPolicy": {"Condition": "on-failure", "Delay": 3 * SECOND, "MaxAttempts": 4, "Window": 10 * SECOND},
            "Placement": {"Constraints": ["node.role == worker"], "Platforms": [
                {"Architecture": "amd64", "OS": "linux"}, {"Architecture": "arm64", "OS": "linux"}, {"Architecture": "unknown", "OS": "unknown"}]},
            "Networks": [{"Target": call("GET", "/networks/tf")["Id"]}]}}


def terraform_apply():
    call("POST", "/networks/create", NETWORK)
    call("POST", "/secrets/create", SECRET)
    call("POST", "/configs/create", CONFIG)
    call("POST", "/services/create", terraform_service(1))


def terraform_plan(replicas="1"):
    found = [s for s in call("GET", "/services") if s["Spec"]["Name"] == "tf"]
    changes = [
        *differences("network", NETWORK, call("GET", "/networks/tf")),
        *differences("secret", {**SECRET, "Data": None}, call("GET", "/secrets/tf-secret")["Spec"]),
        *differences("config", CONFIG, call("GET", "/configs/tf-config")["Spec"]),
        *differences("service", terraform_service(int(replicas)), call("GET", "/services/" + found[0]["ID"])["Spec"])]
    print("\n".join(changes) or "no changes")


def terraform_scale(replicas):
    update("services", "tf", terraform_service(int(replicas)))


def terraform_destroy():
    """With a grace period, the provider waits for each container, and then removes it."""
    tasks = [call("GET", "/tasks/" + t["ID"])["Status"] for t in call("GET", '/tasks?filters={"service":{"tf":true}}')]
    containers = [t["ContainerStatus"]["ContainerID"] for t in tasks if t["State"] != "shutdown" and "ContainerStatus" in t]
    call("DELETE", "/services/tf")
    for container in containers:
        call("POST", f"/containers/{container}/wait?condition=removed", tolerated=["No such container"])
        call("DELETE", f"/containers/{container}?force=1&v=1", tolerated=["No such container", "is already in progress"])
    call("DELETE", "/secrets/tf-secret")
    call("DELETE", "/configs/tf-config")
    print("containers:", len(containers))


def portainer_dashboard():
    for path in "/version /swarm /nodes /services /tasks /secrets /configs /networks /containers/json?all=1 /images/json /volumes".split():
        call("GET", path)
    print("kernel:", call("GET", "/info")["KernelVersion"])


def portainer_node(availability):
    node = call("GET", "/nodes/w1")
    update("nodes", node["ID"], {"Id": node["ID"], "Version": node["Version"]["Index"], "Role": "worker", "Availability": availability, "Labels": {}})
    print(call("GET", "/nodes/w1")["Spec"]["Availability"])


def portainer_create():
    network = call("POST", "/networks/create", {"Name": "ui", "Driver": "overlay", "CheckDuplicate": True, "Internal": False, "Attachable": False,
                                                "EnableIPv6": False, "IPAM": {"Driver": "default", "Config": []}, "Options": {}, "Labels": {}})
    secret = call("POST", "/secrets/create", {"Name": "ui", "Data": DATA, "Labels": {}})
    call("POST", "/services/create", {
        "Name": "ui", "Labels": {}, "Mode": {"Replicated": {"Replicas": 0}}, "Networks": [{"Target": network["Id"]}], "EndpointSpec": {"Ports": []},
        "UpdateConfig": {"Parallelism": 1, "Delay": 0, "FailureAction": "pause", "Order": "stop-first"},
        "TaskTemplate": {
            "ContainerSpec": {"Image": IMAGE + ":1", "Mounts": [], "Env": [], "Labels": {}, "Configs": [], "Secrets": [
                {"SecretID": secret["ID"], "SecretName": "ui", "File": {"Name": "ui", "UID": "0", "GID": "0", "Mode": 444}}]},
            "Placement": {"Constraints": [], "Preferences": []}, "Resources": {"Limits": {}, "Reservations": {}},
            "RestartPolicy": {"Condition": "any", "Delay": 5 * SECOND, "MaxAttempts": 0, "Window": 0}}})


def portainer_edit():
    spec = call("GET", "/services/ui")["Spec"]
    spec["TaskTemplate"]["ContainerSpec"].update(Image=IMAGE + ":2", Hosts=[], Configs=[])
    spec["TaskTemplate"]["LogDriver"] = None
    update("services", "ui", {**spec, "registryId": 1})
    print(json.dumps([call("GET", "/services/ui")["Spec"]["TaskTemplate"]["ContainerSpec"]]))


globals()[sys.argv[1]](*sys.argv[2:])
