package dockerapi

import (
	"net/http"
	"strings"

	"warden"
)

var errNoPage = dockerError(http.StatusNotFound, "page not found")

var errReadOnly = warden.Hint(warden.Errorf(warden.CodeDenied, "", "this socket is a read-only view of the services, tasks, nodes, networks and events of the task's zone"),
	"a program that changes the cluster needs an operator's certificate from `wardenctl context export --docker`")

const (
	adviceContainers = "use `docker service create`, `docker service ps`, `docker service logs` or `wardenctl service exec`"
	adviceBuilds     = "build and push images with a Docker Engine, for example with `docker --context default`"
)

// engineAreas describes the endpoints of a single engine, by the first element of their paths.
var engineAreas = map[string]struct{ noun, advice string }{
	"containers": {"container", adviceContainers},
	"exec":       {"container", adviceContainers},
	"images":     {"image", "nodes pull images themselves; see `wardenctl image ls`, and " + adviceBuilds},
	"build":      {"image", adviceBuilds},
	"commit":     {"image", adviceBuilds},
	"session":    {"image", adviceBuilds},
	"grpc":       {"image", adviceBuilds},
	"volumes":    {"volume", "manage volumes with `wardenctl volume`"},
	"plugins":    {"plugin", "Warden has no plugins"},
	"system":     {"disk", "see `wardenctl image ls` and `wardenctl volume ls`"},
}

// unknownEndpoint returns the answer to a request that has no route. Inspecting one object of an
// engine gives 404, so that `docker inspect` goes on to services, tasks and nodes.
func unknownEndpoint(method, path string) error {
	first, rest, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	area, ok := engineAreas[first]
	if !ok {
		return errNoPage
	}
	const scope = "this is Warden, which has only the swarm part of Docker's API"
	if name, inspects := strings.CutSuffix(rest, "/json"); method == http.MethodGet && (inspects || first == "volumes" && name != "") {
		return dockerError(http.StatusNotFound, "No such %s: %s; %s: %s", area.noun, warden.Clip(name), scope, area.advice)
	}
	return dockerError(http.StatusNotImplemented, "/%s is not supported; %s: %s", first, scope, area.advice)
}
