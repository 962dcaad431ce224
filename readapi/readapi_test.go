package readapi

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/executor"
)

// running is an adopted task that remembers its newest socket.
type running struct {
	executor.Task
	id, socket string
}

func (r *running) ID() string { return r.id }

func (r *running) Remount(_ context.Context, socket string) error {
	r.socket = socket
	return nil
}

// newServer returns a server whose folder has a path that is too long for a socket's address.
func newServer(t *testing.T) *Server {
	return restart(t, &Server{cfg: Config{Dir: filepath.Join(t.TempDir(), strings.Repeat("long", 30)), Logger: slog.New(slog.DiscardHandler)}}, "z")
}

// restart returns the server of the next daemon.
func restart(t *testing.T, old *Server, zone string, tasks ...executor.Task) *Server {
	old.Stop()
	s := New(old.cfg)
	t.Cleanup(s.Stop)
	s.Resume(t.Context(), zone, tasks)
	return s
}

func open(t *testing.T, s *Server) *running {
	t.Helper()
	r := &running{id: warden.NewID()}
	var err error
	if r.socket, err = s.Open(r.id); err != nil {
		t.Fatal(err)
	}
	return r
}

// ask returns the status and the body of the answer to a request such as "GET /info".
func (r *running) ask(t *testing.T, line string) string {
	t.Helper()
	dir, err := os.Open(filepath.Dir(r.socket))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(r.socket)))
	}}}
	method, path, _ := strings.Cut(line, " ")
	request, _ := http.NewRequestWithContext(t.Context(), method, "http://socket"+path, nil)
	response, err := client.Do(request)
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", string(body))
}

func (r *running) want(t *testing.T, line, status, text string) {
	t.Helper()
	if got := r.ask(t, line); !strings.HasPrefix(got, status) || !strings.Contains(got, text) {
		t.Errorf("%s = %s, want %s with %q", line, got, status, text)
	}
}

func network(id, name string) *api.ViewSet {
	return &api.ViewSet{Zone: "z", Put: []*api.Line{{Object: &api.Object{Of: &api.Object_Network{Network: &api.Network{Id: id, Name: name, Zones: []string{"z"}}}}}}}
}

// push sends a view with the network "first", and then adds the network "second".
func push(t *testing.T, s *Server) *Receiver {
	t.Helper()
	r, err := s.Receive("z")
	if err != nil {
		t.Fatal(err)
	}
	first := network(warden.NewID(), "first")
	first.Begins, first.Completes = true, true
	for _, set := range []*api.ViewSet{first, network(warden.NewID(), "second")} {
		if err := r.Take(set); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// networks returns the names of the networks in the view, or "none" if there is no view.
func networks(s *Server) string {
	sets := s.view.Sets("z")
	if len(sets) == 0 {
		return "none"
	}
	var names []string
	for _, line := range sets[0].Put {
		names = append(names, line.Object.GetNetwork().Name)
	}
	return strings.Join(names, " ")
}

func wantNothingLeft(t *testing.T, s *Server) {
	t.Helper()
	if _, err := os.Stat(s.cfg.Dir); !os.IsNotExist(err) || networks(s) != "none" {
		t.Errorf("the node has the networks %q, and Stat(its folder) = %v", networks(s), err)
	}
}

func TestOnlyReads(t *testing.T) {
	s := newServer(t)
	task := open(t, s)
	push(t, s)
	task.want(t, "GET /v1.24/networks/second", "200", `"Name":"second"`)
	for _, line := range []string{"POST /services/create", "DELETE /networks/first", "GET /containers/json", "GET /secrets", "GET /configs", "GET /swarm", "GET /swarm/unlockkey"} {
		task.want(t, line, "403", "operator's certificate")
	}
}

func TestViewLastsWhileItIsNeeded(t *testing.T) {
	s := newServer(t)
	a, b := open(t, s), open(t, s)
	old, r := push(t, s), push(t, s)
	if err := old.Take(network(warden.NewID(), "late")); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("Take() of a replaced stream = %v, want unavailable", err)
	}
	old.Close()
	r.Close()
	s.Close(a.id)
	b.want(t, "GET /networks", "200", "second")
	s.Close(b.id)
	wantNothingLeft(t, s)

	r = push(t, s) // The view may arrive before the task has started.
	s.Close(open(t, s).id)
	if got := networks(s); got != "first second" {
		t.Errorf("while a manager pushes, the node has the networks %q", got)
	}
	r.Close()
	wantNothingLeft(t, s)
}

// A child that starts in the middle of a full copy serves the old view, and then the whole new one.
func TestChildStartsDuringACopy(t *testing.T) {
	s := newServer(t)
	r := push(t, s)
	begin, end := network(warden.NewID(), "third"), network(warden.NewID(), "fourth")
	begin.Begins, end.Completes = true, true
	if err := r.Take(begin); err != nil {
		t.Fatal(err)
	}
	task := open(t, s)
	task.want(t, "GET /networks/second", "200", "second")
	if err := r.Take(end); err != nil {
		t.Fatal(err)
	}
	task.want(t, "GET /networks/third", "200", "third")
	task.want(t, "GET /networks/second", "404", "")
}

func TestRefuse(t *testing.T) {
	s := newServer(t)
	task := open(t, s)
	r := push(t, s)
	s.Refuse(warden.Errorf(warden.CodeDenied, "", "turned off"))
	task.want(t, "GET /networks", "403", "turned off")
	if _, err := s.Receive("z"); err == nil || r.Take(network(warden.NewID(), "late")) == nil {
		t.Error("the node still takes sets")
	}
	if s = restart(t, s, "z", task); networks(s) != "none" {
		t.Errorf("after a restart, the node has the networks %q", networks(s))
	}
	push(t, s)
	task.want(t, "GET /networks", "200", "second")
}

func TestRestart(t *testing.T) {
	s := newServer(t)
	task, gone, plain := open(t, s), open(t, s), &running{id: warden.NewID()}
	mounted := task.socket
	push(t, s)
	s = restart(t, s, "z", task, plain)
	task.want(t, "GET /networks", "200", "second")
	if _, err := os.Stat(mounted); err != nil || task.socket == mounted || plain.socket != "" {
		t.Errorf("Stat(the old socket) = %v, and the tasks got the sockets %q and %q", err, task.socket, plain.socket)
	}
	if _, err := os.Stat(filepath.Dir(gone.socket)); !os.IsNotExist(err) {
		t.Errorf("Stat(the folder of a task that is gone) = %v", err)
	}
	if s = restart(t, s, "another", task); networks(s) != "none" {
		t.Errorf("in another zone, the node has the networks %q", networks(s))
	}
	push(t, s)
	wantNothingLeft(t, restart(t, s, "z"))
}

// A daemon starts with any damage to the stored view. It then has a view that once was true, or
// none.
func TestJournalHarmed(t *testing.T) {
	s := newServer(t)
	task := open(t, s)
	push(t, s)
	whole, err := os.ReadFile(s.journal.path)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for i := range whole {
		flipped := append([]byte{}, whole...)
		flipped[i] ^= 0x10
		for _, content := range [][]byte{whole[:i], flipped} {
			if err := os.WriteFile(s.journal.path, content, 0o600); err != nil {
				t.Fatal(err)
			}
			s = restart(t, s, "z", task)
			seen[networks(s)] = true
		}
	}
	if len(seen) != 2 || !seen["none"] || !seen["first"] {
		t.Errorf("harmed files gave the views %v, want none and first", seen)
	}
	push(t, s)
	task.want(t, "GET /networks", "200", "second")
}

func TestJournalIsBounded(t *testing.T) {
	s := newServer(t)
	task, id := open(t, s), warden.NewID()
	r := push(t, s)
	for i := range 50 {
		set := network(id, fmt.Sprint("third", i))
		set.Put[0].Object.GetNetwork().Labels = map[string]string{"pad": strings.Repeat("x", journalSlack/10)}
		if err := r.Take(set); err != nil {
			t.Fatal(err)
		}
	}
	if info, err := os.Stat(s.journal.path); err != nil || info.Size() > 2*journalSlack {
		t.Errorf("Stat(the journal) = %v, %v", info, err)
	}
	if got := networks(restart(t, s, "z", task)); got != "first second third49" {
		t.Errorf("after a restart, the node has the networks %q", got)
	}
}
