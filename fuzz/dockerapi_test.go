package fuzz_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerapi"
	"warden/door"
	"warden/internal/inproc"
)

// dockerSocket is Docker's API in front of a manager that has the services a and b.
type dockerSocket struct {
	*controlled
	caller *dockerapi.Caller
}

// dockerSockets returns a function that gives each input the same state. It opens a new store only
// after an input has changed the last one, because that takes much longer than a request.
func dockerSockets(f *testing.F) func(*testing.T) dockerSocket {
	var last dockerSocket
	var index uint64
	end := func() {
		if last.controlled != nil {
			last.store.Close(context.Background())
		}
	}
	f.Cleanup(end)
	return func(t *testing.T) dockerSocket {
		if last.controlled != nil && last.store.View().Index() == index {
			return last
		}
		end()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s, err := openLeader()
		if err == nil {
			err = s.WaitLeader(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
		c, conn := newControlled(t, s, nil, map[string]int{}, prologue()), &inproc.Conn{}
		api.RegisterControlServer(conn, c.server.As(&api.Actor{Kind: "uid", Name: "0"}))
		last, index = dockerSocket{c, dockerapi.OperatorCaller("uid:0", conn)}, s.View().Index()
		return last
	}
}

// oneConn is a listener whose only connection exists already.
type oneConn struct {
	net.Listener
	conn net.Conn
}

func (l *oneConn) Accept() (c net.Conn, err error) {
	if c, l.conn = l.conn, nil; c != nil {
		return c, nil
	}
	return l.Listener.Accept()
}

// ask sends a request, and checks what holds for every answer: it is no redirect and shows no
// secret, and an error is a message that is safe for a terminal and tells of no bug. The body of a
// stream is not read.
func (s dockerSocket) ask(t *testing.T, method, target string, body []byte) (status int, answer []byte) {
	near, far := net.Pipe()
	near.SetDeadline(time.Now().Add(time.Minute))
	server := dockerapi.NewServer(dockerapi.Config{Logger: slog.New(slog.NewTextHandler(t.Output(), nil)), Accept: func(ctx context.Context, _ net.Conn) (context.Context, *dockerapi.Caller, error) {
		return ctx, s.caller, nil
	}})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- server.Serve(ctx, &oneConn{door.NewListener(), far}) }()
	defer func() { cancel(); near.Close(); <-done }()
	go fmt.Fprintf(near, "%s %s HTTP/1.1\r\nHost: docker\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", method, target, len(body), body)
	response, err := http.ReadResponse(bufio.NewReader(near), nil)
	if err != nil {
		t.Fatalf("%s %s: %v", method, target, err)
	}
	if status = response.StatusCode; status == http.StatusOK && (strings.Contains(target, "events") || strings.Contains(target, "logs")) {
		return status, nil
	}
	if answer, err = io.ReadAll(response.Body); err != nil || status/100 == 3 || bytes.Contains(answer, []byte(hidden)) && !strings.Contains(target+string(body), hidden) {
		t.Fatalf("%s %s = %d %s, %v", method, target, status, answer, err)
	}
	if status >= 400 && status != http.StatusRequestHeaderFieldsTooLarge {
		var e struct{ Message string }
		if json.Unmarshal(answer, &e) != nil || e.Message == "" || !warden.Printable(strings.ReplaceAll(e.Message, "\n", "")) ||
			status == http.StatusInternalServerError && !strings.HasSuffix(e.Message, "update out of sequence") && !strings.HasPrefix(e.Message, "looking up image") {
			t.Fatalf("%s %s with %q = %d %s", method, target, body, status, answer)
		}
	}
	return status, answer
}

// FuzzDockerRequest: any path, version, filter and time gets a well-formed answer. A GET changes no
// service, and a caller of the read-only API changes nothing at all.
func FuzzDockerRequest(f *testing.F) {
	for _, path := range []string{"/services", "/v1.24/tasks", "/v1.99/nodes", "//networks/", "/events", "/secrets", "/services/a/logs", "/services/a/../b", "/containers/\xff/json", "/distribution/127.0.0.1:5999/a/json",
		"/containers/json", "/containers/w0/a.1/json", "/volumes", "/volumes/w0/a", "/info"} {
		f.Add(byte(0), path, `{"name":["a"],"label":{"a=b":true}}`, "1.5", false)
		f.Add(byte(len(path)), path, `{"service":{"a":true},"_up-to-date":{"true":true}}`, "-1e9", true)
		f.Add(byte(0), path, "", "99999999999", false)
	}
	socket := dockerSockets(f)
	f.Fuzz(func(t *testing.T, verb byte, path, filters, number string, reader bool) {
		s := socket(t)
		if reader {
			s.caller = &dockerapi.Caller{ID: "task", Source: s.caller.Source}
		}
		method := []string{"GET", "POST", "DELETE", "PUT"}[verb%4]
		query := url.Values{"filters": {filters}, "since": {number}, "until": {number}, "tail": {number}, "version": {number}, "stdout": {"1"}}
		before := s.store.View()
		s.ask(t, method, (&url.URL{Path: "/" + strings.TrimPrefix(path, "/"), RawQuery: query.Encode()}).RequestURI(), nil)
		if after := s.store.View(); reader && after.Index() != before.Index() || method == "GET" && len(after.Services()) != len(before.Services()) {
			t.Fatalf("%s %s changed the cluster", method, path)
		}
	})
}

// FuzzDockerBody: any body gets a well-formed answer. A service that was accepted can be read and
// posted back, which changes nothing.
func FuzzDockerBody(f *testing.F) {
	targets := []string{"/services/create", "/services/a/update?version=1", "/secrets/create", "/configs/create", "/networks/create", "/nodes/w0/update?version=1", "/swarm/update?version=1", "/auth"}
	for i, body := range []string{
		`{"Name":"web","Labels":{"a":"b"},"Mode":{"Replicated":{"Replicas":2}},"UpdateConfig":{"Parallelism":2,"Order":"start-first"},"EndpointSpec":{"Ports":[{"TargetPort":80}]},
		"TaskTemplate":{"RestartPolicy":{"Delay":1},"Placement":{"Constraints":["node.role==worker"]},"ContainerSpec":{"Image":"127.0.0.1:5999/a","Env":["A={{.Node.ID}}"],
		"Mounts":[{"Type":"tmpfs","Target":"/t"}],"Secrets":[{"SecretName":"a","File":{"Name":"a","UID":"0","GID":"0","Mode":292}}],"Healthcheck":{"Test":["NONE"]}}}}`,
		`{"name":"a","Networks":[{"Target":"host"}],"tasktemplate":{"ContainerSpec":{"Image":"127.0.0.1:5999/a","Secrets":[null],"Ulimits":[null]}}}`,
		`{"Name":"s","Data":"YQ=="}`, `{"Name":"c","Data":"YQ==","Templating":{"Name":"golang"}}`, `{"Name":"n","Driver":"overlay","IPAM":{"Config":[{"Subnet":"10.9.0.0/24"}]}}`,
		`{"Role":"worker","Availability":"drain"}`, `{"CAConfig":{"NodeCertExpiry":3600000000000}}`, `{"serveraddress":"127.0.0.1:5999"}`, `{"a":[[[[{"b":"\u001b"`,
	} {
		f.Add(byte(i), byte(27), []byte(body))
		f.Add(byte(i), byte(0), []byte(body))
	}
	socket := dockerSockets(f)
	f.Fuzz(func(t *testing.T, endpoint, version byte, body []byte) {
		s := socket(t)
		target := targets[int(endpoint)%len(targets)]
		status, answer := s.ask(t, "POST", fmt.Sprintf("/v1.%d%s", 24+version%28, target), body)
		if target != targets[0] || status != http.StatusCreated {
			return
		}
		var service swarm.Service
		json.Unmarshal(answer, &service)
		if _, answer = s.ask(t, "GET", "/services/"+service.ID, nil); json.Unmarshal(answer, &service) != nil {
			t.Fatalf("the service from %s is shown as %s", body, answer)
		}
		spec, _ := json.Marshal(service.Spec)
		status, answer = s.ask(t, "POST", "/services/"+service.ID+"/update?version=1", spec)
		if now := s.store.View().Service(service.ID); status != http.StatusOK || now.GetSpecVersion() != 1 {
			t.Fatalf("posting %s back = %d %s, and gives %v", spec, status, answer, now)
		}
	})
}
