package dockerapi

import (
	"net/http"
	"strings"

	"warden"
	"warden/api"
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
	"containers/export":  "read the files with `docker exec NAME tar -c PATH`",
	"containers/changes": "look at the files with `docker exec`",
	"containers/pause":   "use `docker stop`, or `docker kill --signal STOP`",
	"containers/unpause": "use `docker start`, or `docker kill --signal CONT`",
	"containers/update":  "remove the container, and run it again with the new settings",
	"containers/ws":      "attach without a WebSocket, as `docker attach` does",
	"exec":               "use `docker exec`",
	"images":             "nodes pull images themselves, and `wardenctl image prune` removes them; " + adviceBuilds,
	"volumes":            "use `docker volume create`, `ls`, `inspect` or `rm`",
	"plugins":            "Warden has no plugins; the driver local mounts NFS and CIFS, and the log drivers are journald and syslog",
	"system":             "see `docker images` and `docker volume ls`",
}

// unsupportedRoutes are the endpoints of an engine that a cluster does not offer, and that name an
// object of the cluster. Their handlers look that object up only for the audit log. If a route has
// a call, it is the most similar one that a cluster offers. The other unsupported endpoints need no
// route.
var unsupportedRoutes = []route{
	{pattern: "GET /containers/{id}/export", handle: refuseOnContainer, call: api.Control_Exec_FullMethodName},
	{pattern: "GET /containers/{id}/changes", handle: refuseOnContainer, call: api.Control_Exec_FullMethodName},
	{pattern: "GET /containers/{id}/attach/ws", handle: refuseOnContainer, call: api.Control_Attach_FullMethodName},
	{pattern: "POST /containers/{id}/pause", handle: refuseOnContainer, call: api.Control_SignalTask_FullMethodName},
	{pattern: "POST /containers/{id}/unpause", handle: refuseOnContainer, call: api.Control_SignalTask_FullMethodName},
	{pattern: "POST /containers/{id}/update", handle: refuseOnContainer, call: api.Control_UpdateService_FullMethodName},
	{pattern: "GET /containers/{id}/checkpoints", handle: refuseOnContainer},
	{pattern: "POST /containers/{id}/checkpoints", handle: refuseOnContainer, call: api.Control_UpdateService_FullMethodName},
	{pattern: "DELETE /containers/{id}/checkpoints/{name}", handle: refuseOnContainer, call: api.Control_UpdateService_FullMethodName},
	{pattern: "POST /commit", handle: refuseCommit, call: api.Control_Exec_FullMethodName},
	{pattern: "POST /build", handle: refuseBuild},
	{pattern: "PUT /volumes/{id}", handle: refuseOnVolume},
}

func refuseOnContainer(r *request) error {
	r.reportContainer(r.id())
	return r.unsupported()
}

func refuseCommit(r *request) error {
	r.reportContainer(r.query("container"))
	return r.unsupported()
}

func refuseBuild(r *request) error {
	if container, ok := strings.CutPrefix(r.query("networkmode"), "container:"); ok {
		r.reportContainer(container)
	} else {
		r.reportMisses(api.Kind_KIND_NETWORK, []string{r.query("networkmode")})
	}
	return r.unsupported()
}

func refuseOnVolume(r *request) error {
	r.reportMisses(api.Kind_KIND_VOLUME, []string{r.id()})
	return r.unsupported()
}

// refuseSession accepts the session of a build with BuildKit, and ends it at once. The docker
// command then prints the refusal of the build. Of a refused session it prints only the status.
func refuseSession(r *request) error {
	if r.http.Header.Get("Upgrade") == "" {
		return r.unsupported()
	}
	return r.hijack(logFormat{raw: true}, func(*console) {})
}

// unsupported returns the answer to an endpoint that a cluster does not offer. The answer depends
// only on the method and the path. Inspecting a plugin gives 404, so that `docker inspect` goes on
// to secrets and configs.
func (r *request) unsupported() error {
	method, path := r.http.Method, r.http.URL.Path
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
	return dockerError(http.StatusNotImplemented,
		"%s %s is not supported, because this is a Warden cluster and not a single Docker Engine: %s",
		warden.Clip(method), warden.Clip(path), advice)
}
