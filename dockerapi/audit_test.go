package dockerapi

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/internal/inproc"
	"warden/store"
	"warden/store/storetest"
	"warden/test/audittest"
)

// attempt is a request, with its body after the second space, and the records that it must leave.
type attempt struct{ request, records string }

// namesNothing is the decision for a route whose requests cannot name an object of another zone.
var namesNothing = []attempt{}

// onHidden returns the attempt of a request that names the hidden object of a kind.
func onHidden(request, action, kind string) attempt {
	return attempt{request, action + " [not-found] " + kind + "/hidden"}
}

// onContainers returns the attempts with each name that a hidden container can have.
func onContainers(request, action string) []attempt {
	with := func(name string) string { return strings.Replace(request, "{id}", name, 1) }
	return []attempt{
		{with("hiddenbox"), action + " [not-found] service/hiddenbox"},
		onHidden(with("hidden.1"), action, "service"),
		onHidden(with(hiddenTask), action, "task"),
		onHidden(with("hidden.1."+hiddenTask), action, "task"),
	}
}

var hiddenTask = audittest.ID("hidden", "task")

const (
	serviceBody = `{"Name":"%s","TaskTemplate":{"ContainerSpec":{"Image":"host"%s}%s}}`
	secretRef   = `,"Secrets":[{"SecretName":"hidden","File":{"Name":"f","UID":"0","GID":"0","Mode":256}}]`
)

// attemptsByRoute has a decision for each route.
var attemptsByRoute = map[string][]attempt{
	// The first four must not record the lookup of their own manager, which is hidden.
	"GET /_ping":   {{"GET /_ping", ""}},
	"GET /version": {{"GET /version", ""}},
	"GET /info":    {{"GET /info", ""}},
	"POST /auth":   {{`POST /auth {"serveraddress":"hidden.test"}`, ""}},

	"GET /events":                 namesNothing,
	"GET /distribution/{name...}": namesNothing,
	"GET /images/json":            namesNothing,
	"GET /images/{id}/json":       {{"GET /images/hidden/json", ""}},
	"POST /images/create":         namesNothing,
	"DELETE /images/{id}":         {{"DELETE /images/hidden", ""}},
	"POST /session":               namesNothing,
	"GET /metrics":                namesNothing,

	"GET /swarm":           namesNothing,
	"GET /swarm/unlockkey": namesNothing,
	"POST /swarm/update":   namesNothing,
	"POST /swarm/init":     {{"POST /swarm/init {}", "create cluster [denied]"}},
	"POST /swarm/join":     {{"POST /swarm/join {}", "join node [denied]"}},
	"POST /swarm/leave":    {{"POST /swarm/leave", "leave cluster [denied]"}},
	"POST /swarm/unlock":   {{"POST /swarm/unlock {}", "unlock manager [denied]"}},

	"GET /nodes":              namesNothing,
	"GET /nodes/{id}":         {onHidden("GET /nodes/hidden", "inspect", "node"), {"GET /nodes/own", ""}},
	"POST /nodes/{id}/update": {onHidden(`POST /nodes/hidden/update?version=1 {"Role":"manager"}`, "update node", "node")},
	"DELETE /nodes/{id}":      {onHidden("DELETE /nodes/hidden", "remove node", "node")},

	"GET /services":      {onHidden(`GET /services?filters={"name":{"hidden":true}}`, "inspect", "service"), {"GET /services", ""}},
	"GET /services/{id}": {onHidden("GET /services/hidden", "inspect", "service"), onHidden("GET /services/0hiddenserv", "inspect", "service")},
	"POST /services/create": {
		{"POST /services/create " + fmt.Sprintf(serviceBody, "hidden", "", ""), "create service [exists] service/hidden"},
		onHidden("POST /services/create "+fmt.Sprintf(serviceBody, "new", secretRef, ""), "create service", "secret"),
		onHidden("POST /services/create "+fmt.Sprintf(serviceBody, "new", "", `,"Networks":[{"Target":"hidden"}]`), "create service", "network"),
		{"POST /services/create " + fmt.Sprintf(serviceBody, "new", `,"Privileges":{"Seccomp":{"Mode":"unconfined"}}`, ""),
			"create service [invalid] service/new refused=TaskTemplate.ContainerSpec.Privileges.Seccomp.Mode"},
	},
	"POST /services/{id}/update": {
		onHidden("POST /services/hidden/update?version=1 {}", "update service", "service"),
		{"POST /services/own/update?version=1 " + fmt.Sprintf(serviceBody, "own", `,"Privileges":{"AppArmor":{"Mode":"disabled"}}`, ""),
			"update service [invalid] service/own refused=TaskTemplate.ContainerSpec.Privileges.AppArmor.Mode"},
	},
	"DELETE /services/{id}":   {onHidden("DELETE /services/hidden", "remove service", "service")},
	"GET /services/{id}/logs": {onHidden("GET /services/hidden/logs?stdout=1", "read logs", "service")},

	"GET /tasks": {
		onHidden(`GET /tasks?filters={"service":{"hidden":true}}`, "inspect", "service"),
		onHidden(`GET /tasks?filters={"node":{"hidden":true}}`, "inspect", "node"),
	},
	"GET /tasks/{id}":      {onHidden("GET /tasks/"+hiddenTask, "inspect", "task")},
	"GET /tasks/{id}/logs": {onHidden("GET /tasks/"+hiddenTask+"/logs?stdout=1", "read logs", "task")},

	"GET /secrets":              {onHidden(`GET /secrets?filters={"name":{"own":true,"hidden":true}}`, "inspect", "secret")},
	"POST /secrets/create":      {{`POST /secrets/create {"Name":"hidden","Data":"eA=="}`, "create secret [exists] secret/hidden"}},
	"GET /secrets/{id}":         {onHidden("GET /secrets/hidden", "inspect", "secret")},
	"POST /secrets/{id}/update": {onHidden("POST /secrets/hidden/update?version=1 {}", "update secret", "secret")},
	"DELETE /secrets/{id}":      {onHidden("DELETE /secrets/hidden", "remove secret", "secret")},
	"GET /configs":              {onHidden(`GET /configs?filters={"names":{"hidden":true}}`, "inspect", "config")},
	"POST /configs/create":      {{`POST /configs/create {"Name":"hidden","Data":"eA=="}`, "create config [exists] config/hidden"}},
	"GET /configs/{id}":         {onHidden("GET /configs/hidden", "inspect", "config")},
	"POST /configs/{id}/update": {onHidden("POST /configs/hidden/update?version=1 {}", "update config", "config")},
	"DELETE /configs/{id}":      {onHidden("DELETE /configs/hidden", "remove config", "config")},

	"GET /networks":         namesNothing,
	"GET /networks/{$}":     namesNothing,
	"POST /networks/prune":  namesNothing,
	"GET /networks/{id}":    {onHidden("GET /networks/hidden", "inspect", "network")},
	"POST /networks/create": {{`POST /networks/create {"Name":"hidden"}`, "create network [exists] network/hidden"}},
	"DELETE /networks/{id}": {onHidden("DELETE /networks/hidden", "remove network", "network")},

	"GET /volumes":      namesNothing,
	"GET /volumes/{id}": {onHidden("GET /volumes/hidden", "inspect", "volume"), onHidden("GET /volumes/hidden/hidden", "inspect", "volume")},

	"GET /containers/json": {{`GET /containers/json?filters={"before":{"hiddenbox":true}}`, "inspect [not-found] service/hiddenbox"}},
	"POST /containers/create": {
		{`POST /containers/create?name=hiddenbox {"Image":"host"}`, "create service [exists] service/hiddenbox"},
		onHidden(`POST /containers/create?name=new {"Image":"host","HostConfig":{"NetworkMode":"hidden"}}`, "create service", "network"),
		{`POST /containers/create?name=new {"Image":"host","HostConfig":{"Privileged":true,"PidMode":"host"}}`,
			"create service [invalid] service/new refused=--privileged,--pid"},
		{`POST /containers/create?name=new {"Image":"host","HostConfig":{"Binds":["/etc:/etc"]}}`, "create service [wrong-zone] service/new"},
	},
	"POST /containers/prune":        namesNothing,
	"GET /containers/{id}/json":     onContainers("GET /containers/{id}/json", "inspect"),
	"GET /containers/{id}/logs":     onContainers("GET /containers/{id}/logs?stdout=1", "read logs"),
	"POST /containers/{id}/attach":  onContainers("POST /containers/{id}/attach?stream=1&stdout=1", "attach"),
	"POST /containers/{id}/resize":  onContainers("POST /containers/{id}/resize?h=1&w=1", "attach"),
	"POST /containers/{id}/start":   onContainers("POST /containers/{id}/start", "update service"),
	"POST /containers/{id}/stop":    onContainers("POST /containers/{id}/stop", "update service"),
	"POST /containers/{id}/restart": onContainers("POST /containers/{id}/restart", "update service"),
	"POST /containers/{id}/rename":  onContainers("POST /containers/{id}/rename?name=x", "update service"),
	"POST /containers/{id}/kill":    onContainers("POST /containers/{id}/kill", "signal task"),
	"POST /containers/{id}/wait":    onContainers("POST /containers/{id}/wait", "inspect"),
	"DELETE /containers/{id}":       onContainers("DELETE /containers/{id}", "remove service"),
	"POST /containers/{id}/exec": append(onContainers(`POST /containers/{id}/exec {"Cmd":["id"]}`, "exec"),
		attempt{`POST /containers/own.1/exec {"Cmd":["id"],"Privileged":true}`, "exec [denied] task/own refused=--privileged"},
		attempt{`POST /containers/own.1/exec {"Cmd":["id"],"User":"root"}`, "exec [denied] task/own refused=--user"}),
	// The ID of an exec belongs to the caller who has created it, and is no object of the cluster.
	"POST /exec/{id}/start":  namesNothing,
	"POST /exec/{id}/resize": namesNothing,
	"GET /exec/{id}/json":    namesNothing,

	"GET /containers/{id}/stats": onContainers("GET /containers/{id}/stats", "read usage"),
	"GET /containers/{id}/top":   onContainers("GET /containers/{id}/top", "list processes"),
	"GET /containers/{id}/archive": append(onContainers("GET /containers/{id}/archive?path=/", "copy files"),
		onHidden("HEAD /containers/hidden/hidden.1/archive?path=/", "copy files", "service")),
	"PUT /containers/{id}/archive": onContainers("PUT /containers/{id}/archive?path=/", "copy files"),

	// The next routes are unsupported, whatever they name.
	"GET /containers/{id}/export":       onContainers("GET /containers/{id}/export", "exec"),
	"GET /containers/{id}/changes":      onContainers("GET /containers/{id}/changes", "exec"),
	"GET /containers/{id}/attach/ws":    onContainers("GET /containers/{id}/attach/ws", "attach"),
	"POST /containers/{id}/pause":       onContainers("POST /containers/{id}/pause", "signal task"),
	"POST /containers/{id}/unpause":     onContainers("POST /containers/{id}/unpause", "signal task"),
	"POST /containers/{id}/update":      onContainers("POST /containers/{id}/update", "update service"),
	"GET /containers/{id}/checkpoints":  onContainers("GET /containers/{id}/checkpoints", "inspect"),
	"POST /containers/{id}/checkpoints": onContainers("POST /containers/{id}/checkpoints", "update service"),

	"DELETE /containers/{id}/checkpoints/{name}": onContainers("DELETE /containers/{id}/checkpoints/first", "update service"),

	"POST /commit": onContainers("POST /commit?container={id}", "exec"),
	"POST /build": append(onContainers("POST /build?networkmode=container:{id}", "inspect"),
		onHidden("POST /build?networkmode=hidden", "inspect", "network")),
	"POST /volumes/create": {onHidden(`POST /volumes/create {"Driver":"local","Name":"hidden/new"}`, "create volume", "node")},
	"PUT /volumes/{id}":    {onHidden("PUT /volumes/hidden {}", "inspect", "volume")},
	"DELETE /volumes/{id}": {
		onHidden("DELETE /volumes/hidden", "remove volume", "volume"),
		onHidden("DELETE /volumes/hidden/hidden?force=1", "remove volume", "volume"),
		{"DELETE /volumes/missing", ""},
	},
	"POST /networks/{id}/connect": append(onContainers(`POST /networks/own/connect {"Container":"{id}"}`, "update service"),
		onHidden(`POST /networks/hidden/connect {"Container":"ownbox"}`, "update service", "network")),
	"POST /networks/{id}/disconnect": append(onContainers(`POST /networks/own/disconnect {"Container":"{id}","Force":true}`, "update service"),
		onHidden("POST /networks/hidden/disconnect {}", "update service", "network")),
}

// danaAt returns a client of the manager's operator.
func danaAt(t *testing.T, m *audittest.Manager) *client {
	conn, w := &inproc.Conn{}, &world{t: t, callers: map[string]*Caller{}}
	api.RegisterControlServer(conn, m.Dana())
	w.server = NewServer(Config{Version: "test", Logger: slog.New(slog.DiscardHandler), Accept: w.accept})
	w.server.timeouts = endless
	return w.as(OperatorCaller("operator:dana", conn))
}

func TestEveryRouteRecordsItsAttempts(t *testing.T) {
	m := audittest.New(t, nil)
	dana := danaAt(t, m)
	var patterns []string
	for _, rt := range routes() {
		patterns = append(patterns, rt.pattern)
		attempts, decided := attemptsByRoute[rt.pattern]
		if !decided || len(attempts) == 0 && strings.Contains(rt.pattern, "{id}") && !strings.Contains(rt.pattern, "/exec/") {
			t.Errorf("attemptsByRoute does not say what %s leaves in the audit log if it names a hidden object", rt.pattern)
		}
		for _, a := range attempts {
			m.Probe(t, a.request, a.records, func(request string) string {
				words := strings.SplitN(request, " ", 3)
				var body any
				if len(words) == 3 {
					body = words[2]
				}
				status, answer := dana.call(words[0]+" "+words[1], body)
				return fmt.Sprintf("%d %s", status, answer)
			})
		}
	}
	for pattern := range attemptsByRoute {
		if !slices.Contains(patterns, pattern) {
			t.Errorf("attemptsByRoute has %s, which is no route", pattern)
		}
	}
}

// `docker inspect` prints the bytes of the answer.
func TestAnInspectedLabelControlsNoTerminal(t *testing.T) {
	const typed = "\u009b2J\u202egnp.exe\x7f"
	dana := danaAt(t, audittest.New(t, func(r store.Record) {
		if s, ok := r.(*api.Service); ok {
			s.Spec.Labels = map[string]string{"note": typed}
		}
	}))
	status, answer := dana.call("GET /services/own", nil)
	var shown struct {
		Spec struct{ Labels map[string]string }
	}
	if err := json.Unmarshal(answer, &shown); status != http.StatusOK || err != nil || shown.Spec.Labels["note"] != typed {
		t.Errorf("GET /services/own = %d %q, want the label %q", status, answer, typed)
	}
	if strings.ContainsAny(string(answer), "\u009b\u202e\x7f") {
		t.Errorf("GET /services/own = %q, want no control characters", answer)
	}
}

// Traefik and the docker command inspect the IDs that they find in the answers about visible
// objects.
func TestToolsThatFollowIDsLeaveNoRecord(t *testing.T) {
	node, network := audittest.ID("hidden", "node"), audittest.ID("hidden", "network")
	var manager string
	m := audittest.New(t, func(r store.Record) {
		switch r := r.(type) {
		case *api.Node:
			if r.Role == api.Role_ROLE_MANAGER {
				manager = r.Id
			}
		case *api.Network:
			if r.Name == "hidden" {
				r.Id, r.Zones = network, nil
			}
		case *api.Service:
			if r.Spec.Name == "own" {
				storetest.Attach(r, &api.Network{Id: network, Name: "hidden"})
			}
		case *api.Task: // The node has moved to another zone since.
			r.NodeId = node
		}
	})
	dana := danaAt(t, m)
	for request, want := range map[string]string{
		"GET /nodes/" + manager:       "",
		"GET /nodes/" + node:          "",
		"GET /networks/" + network:    "",
		"GET /nodes/hidden":           "inspect [not-found] node/hidden",
		"DELETE /nodes/" + node:       "remove node [not-found] node/hidden",
		"DELETE /networks/" + network: "remove network [not-found] network/hidden",
	} {
		status, _ := dana.call(request, nil)
		if got := m.Records(t); status != http.StatusNotFound || got != want {
			t.Errorf("%s = %d and the records %q, want 404 and %q", request, status, got, want)
		}
	}
}

// The docker command finds all secrets of a service with one list, whose filter matches prefixes.
func TestVisibleNamesHideNoAttempt(t *testing.T) {
	m := audittest.New(t, func(r store.Record) {
		if s, ok := r.(*api.Secret); ok && s.Name == "own" {
			s.Name = "hidden2"
		}
	})
	danaAt(t, m).call(`GET /secrets?filters={"name":{"hidden":true}}`, nil)
	if got, want := m.Records(t), "inspect [not-found] secret/hidden"; got != want {
		t.Errorf("the records are %q, want %q", got, want)
	}
}

// A list looks up at most missesMax names. Names that the list has found and repeated names do not
// count against that limit.
func TestALongFilterHidesNoAttempt(t *testing.T) {
	m := audittest.New(t, nil)
	dana := danaAt(t, m)
	var visible, absent []string // All of them sort before "hidden".
	for i := range missesMax {
		visible, absent = append(visible, audittest.ID("own", "service")[:i+5]), append(absent, fmt.Sprint("absent", i))
	}
	const recorded = "inspect [not-found] service/hidden"
	for _, c := range []struct {
		ids  []string
		want string
	}{
		{visible, recorded},
		{slices.Repeat([]string{"absent"}, missesMax), recorded},
		{absent[1:], recorded},
		{absent, ""},
	} {
		filter, _ := json.Marshal(filters{"id": c.ids, "name": {"hidden"}})
		status, _ := dana.call("GET /services?filters="+string(filter), nil)
		if got := m.Records(t); status != http.StatusOK || got != c.want {
			t.Errorf("GET /services with %s = %d and the records %q, want 200 and %q", filter, status, got, c.want)
		}
	}
}
