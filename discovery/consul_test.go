package discovery

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"warden"
)

// fakeConsul implements the parts of Consul's documented HTTP API for keys and sessions that a
// client could depend on. Unlike Consul, it accepts a TTL below 10 seconds.
type fakeConsul struct {
	mu       sync.Mutex // guards the rest; held during a request
	keys     map[string]fakePair
	sessions map[string]*fakeSession
	delayed  map[string]time.Time // until when nobody can acquire a key
}

type fakePair struct {
	Key     string
	Value   []byte
	Session string `json:",omitempty"`
}

type fakeSession struct {
	ttl, lockDelay time.Duration
	deletes        bool
	renewed        time.Time
}

func (f *fakeConsul) invalidate(id string) {
	for key, p := range f.keys {
		if p.Session != id {
			continue
		}
		f.keys[key], f.delayed[key] = fakePair{Key: key, Value: p.Value}, time.Now().Add(f.sessions[id].lockDelay)
		if f.sessions[id].deletes {
			delete(f.keys, key)
		}
	}
	delete(f.sessions, id)
}

func (f *fakeConsul) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, s := range maps.Clone(f.sessions) {
		if s.ttl > 0 && time.Since(s.renewed) > s.ttl {
			f.invalidate(id)
		}
	}
	if token := r.Header.Get("X-Consul-Token"); token != "good" {
		http.Error(w, "ACL not found: "+token, http.StatusForbidden)
		return
	}
	reply := json.NewEncoder(w).Encode
	mux := http.NewServeMux()
	handle := func(pattern string, f func(arg string)) {
		mux.HandleFunc(pattern, func(_ http.ResponseWriter, r *http.Request) { f(r.PathValue("arg")) })
	}
	handle("PUT /v1/session/create", func(string) {
		asked := struct{ TTL, Behavior, LockDelay string }{TTL: "0s", LockDelay: "15s"}
		json.Unmarshal(body, &asked)
		id := warden.NewID()
		f.sessions[id] = &fakeSession{must(time.ParseDuration(asked.TTL)), must(time.ParseDuration(asked.LockDelay)), asked.Behavior == "delete", time.Now()}
		reply(object{"ID": id})
	})
	handle("PUT /v1/session/renew/{arg}", func(id string) {
		if f.sessions[id] == nil {
			http.Error(w, "Session id '"+id+"' not found", http.StatusNotFound)
			return
		}
		f.sessions[id].renewed = time.Now()
		reply([]object{{"ID": id}})
	})
	handle("PUT /v1/session/destroy/{arg}", func(id string) { f.invalidate(id); reply(true) })
	handle("DELETE /v1/kv/{arg...}", func(key string) { delete(f.keys, key); reply(true) })
	handle("GET /v1/kv/{arg...}", func(key string) {
		var found []fakePair
		for _, p := range f.keys {
			if p.Key == key || r.URL.Query().Has("recurse") && strings.HasPrefix(p.Key, key) {
				found = append(found, p)
			}
		}
		if found == nil {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		reply(found)
	})
	handle("PUT /v1/kv/{arg...}", func(key string) {
		switch id, holder := r.URL.Query().Get("acquire"), f.keys[key].Session; {
		case f.sessions[id] == nil:
			http.Error(w, "invalid session", http.StatusInternalServerError)
		case holder != "" && holder != id || time.Now().Before(f.delayed[key]):
			reply(false)
		default:
			f.keys[key] = fakePair{key, body, id}
			reply(true)
		}
	})
	mux.ServeHTTP(w, r)
}

// The Consul back end passes the conformance suite against a fake server, keeps its session and
// works over mutual TLS.
func TestConsul(t *testing.T) {
	t.Parallel()
	f := &fakeConsul{keys: map[string]fakePair{}, sessions: map[string]*fakeSession{}, delayed: map[string]time.Time{}}
	plain := httptest.NewServer(f)
	t.Cleanup(plain.Close)
	b := store{scheme: "consul", server: plain.Listener.Addr().String(),
		env: env{"CONSUL_HTTP_TOKEN_FILE": write(t, "\ufeffgood\n")}, stranger: env{"CONSUL_HTTP_TOKEN": "hunter2"},
		remove: func(_ *testing.T, path string) {
			f.mu.Lock()
			defer f.mu.Unlock()
			delete(f.keys, path[1:])
		}}
	b.conform(t)
	t.Run("a refresh keeps the session", func(t *testing.T) {
		s, _ := b.fresh(t)
		e := keep(t, s, "m", "192.0.2.1:1").(*consulEntry)
		session := e.session
		if err := e.keep(t.Context(), "192.0.2.1:1"); err != nil || e.session != session {
			t.Errorf("keep = %v with the session %s, want the session %s", err, e.session, session)
		}
	})
	t.Run("TLS", func(t *testing.T) {
		secure := httptest.NewUnstartedServer(f)
		server, client := certificates(t, secure.Listener.Addr().String())
		secure.Config.ErrorLog = log.New(io.Discard, "", 0)
		secure.TLS = &tls.Config{Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(server+"/cert.pem", server+"/key.pem"))},
			ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
		secure.TLS.ClientCAs.AppendCertsFromPEM(must(os.ReadFile(server + "/ca.pem")))
		secure.StartTLS()
		t.Cleanup(secure.Close)
		wantTLS(t, "consul+https://"+secure.Listener.Addr().String(), env{"CONSUL_HTTP_TOKEN": "good"}, "CONSUL_CACERT", "CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY", client)
	})
}

// Consul answers 404 both if it has no entries and if its ACLs hide them. Find tells these cases
// apart. The headers are those of Consul's page "HTTP API Structure".
func TestConsulWithoutEntries(t *testing.T) {
	t.Parallel()
	serve := func(status int, body string, header ...string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			for i := 0; i < len(header); i += 2 {
				w.Header().Set(header[i], header[i+1])
			}
			w.WriteHeader(status)
			io.WriteString(w, body)
		}))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	const filter, policy = "X-Consul-Results-Filtered-By-ACLs", "X-Consul-Default-ACL-Policy"
	empty, filtered := serve(404, "", policy, "deny"), serve(404, "", policy, "deny", filter, "true")
	partial := serve(200, string(must(json.Marshal([]fakePair{{Value: []byte("192.0.2.1:1")}}))), filter, "true")
	for name, c := range map[string]struct {
		servers, token string
		code           warden.Code
		hint           string
	}{
		"empty":                  {empty, "t", warden.CodeNotFound, "--discovery"},
		"empty without ACLs":     {serve(404, "", policy, "allow"), "", warden.CodeNotFound, "--discovery"},
		"without a token":        {empty, "", warden.CodeNotFound, "CONSUL_HTTP_TOKEN"},
		"filtered":               {filtered, "t", warden.CodeDenied, "CONSUL_HTTP_TOKEN"},
		"filtered, then empty":   {filtered + "," + empty, "t", warden.CodeDenied, "CONSUL_HTTP_TOKEN"},
		"empty, then an address": {empty + "," + partial, "t", "", ""},
		"another program":        {serve(404, "404 page not found"), "t", warden.CodeUnavailable, "check the URL"},
	} {
		_, err := source(t, "consul://"+c.servers, env{"CONSUL_HTTP_TOKEN": c.token}).Find(t.Context())
		if warden.CodeOf(err) != c.code || !strings.Contains(warden.HintOf(err), c.hint) {
			t.Errorf("%s: Find = %v [%s] with the hint %q, want [%s] and %q", name, err, warden.CodeOf(err), warden.HintOf(err), c.code, c.hint)
		}
	}
}
