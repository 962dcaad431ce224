package dockerapi

import (
	"net/http"
	"strings"

	"warden"
)

var errNoPage = dockerError(http.StatusNotFound, "page not found")

var errReadOnly = warden.Hint(warden.Errorf(warden.CodeDenied, "", "this socket is a read-only view of the services, tasks, nodes, networks and events of the task's zone"),
	"a program that changes the cluster needs an operator's certificate from `wardenctl context export --docker`")

const adviceBuilds = "build and push images with a Docker Engine, for example with `docker --context default`"

// engineAdvice says what to use in place of an engine's endpoint. A key is the first element of the
// path, or the first and the last one.
var engineAdvice = map[string]string{
	"build": adviceBuilds, "session": adviceBuilds, "grpc": adviceBuilds,
	"commit":             "describe the image in a Dockerfile, and " + adviceBuilds,
	"containers":         "use `docker run`, `ps`, `inspect`, `logs`, `exec`, `stop`, `kill`, `wait` or `rm`",
	"containers/archive": "copy files with `docker exec -i NAME tar`, or pass them as configs, secrets or volumes",
	"containers/export":  "read the files with `docker exec NAME tar -c PATH`",
	"containers/changes": "look at the files with `docker exec`",
	"containers/top":     "use `docker exec NAME ps`",
	"containers/stats":   "`docker info` shows what is reserved; measure the use of resources on the nodes",
	"containers/pause":   "use `docker stop`, or `docker kill --signal STOP`",
	"containers/unpause": "use `docker start`, or `docker kill --signal CONT`",
	"containers/rename":  "remove the container, and run it again with another --name",
	"containers/update":  "remove the container, and run it again with the new settings",
	"containers/ws":      "attach without a WebSocket, as `docker attach` does",
	"exec":               "use `docker exec`",
	"images":             "nodes pull images themselves, and `wardenctl image prune` removes them; " + adviceBuilds,
	"images/create":      "each node pulls an image when a task needs it, so use `docker run` or `docker service create`",
	"volumes":            "a volume is created when a container first names it; otherwise use `wardenctl volume create` and `wardenctl volume rm`",
	"plugins":            "Warden has no plugins; mount network shares on the nodes and use bind mounts, and forward logs from `docker service logs`",
	"system":             "see `docker images` and `docker volume ls`",
}

// refuseSession accepts the session of a build with BuildKit, and ends it at once. The docker
// command then prints the refusal of the build. Of a refused session it prints only the status.
func refuseSession(r *request) error {
	if r.http.Header.Get("Upgrade") == "" {
		return unknownEndpoint(r.http.Method, "/session")
	}
	return r.hijack(logFormat{raw: true}, func(*console) {})
}

// unknownEndpoint returns the answer to a request that has no route. Inspecting a plugin gives 404,
// so that `docker inspect` goes on to secrets and configs.
func unknownEndpoint(method, path string) error {
	first, rest, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	advice, ok := engineAdvice[first]
	if !ok {
		return errNoPage
	}
	if name, inspects := strings.CutSuffix(rest, "/json"); method == http.MethodGet && inspects && first == "plugins" {
		return dockerError(http.StatusNotFound, "No such plugin: %s; %s", warden.Clip(name), advice)
	}
	if exact := first + "/" + rest[strings.LastIndexByte(rest, '/')+1:]; engineAdvice[exact] != "" {
		advice = engineAdvice[exact]
	}
	return dockerError(http.StatusNotImplemented, "%s %s is not supported, because this is a Warden cluster and not a single Docker Engine: %s", warden.Clip(method), warden.Clip(path), advice)
}
