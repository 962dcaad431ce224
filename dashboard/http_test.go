package dashboard

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
)

func TestListen(t *testing.T) {
	for _, address := range []string{"0.0.0.0:0", "[::]:0", "192.0.2.1:0", "example.invalid:0", "localhost.invalid:0", "127.0.0.1", "70000", ""} {
		if _, err := Listen(address); warden.CodeOf(err) != warden.CodeUsage {
			t.Errorf("Listen(%q) = %v, want a usage error", address, err)
		}
	}
	for _, address := range []string{"0", ":0", "localhost:0", "127.0.0.1:0"} {
		l := must(Listen(address))
		if ip := l.Addr().(*net.TCPAddr).IP; !ip.IsLoopback() {
			t.Errorf("Listen(%q) listens on %s", address, ip)
		}
		l.Close()
	}
}

// A code can be exchanged for a session once, until it expires, and neither works as the other.
// Only the newest keysMax codes work.
func TestKeys(t *testing.T) {
	var k keys
	now := time.Now()
	code, late := k.mint(now), k.mint(now)
	if k.admits(code) || k.admits("") || k.exchange("", "", now) != "" || k.exchange(code[:len(code)-1], "", now) != "" {
		t.Error("a code is a session, or a part of a code works")
	}
	session := k.exchange(code, "", now.Add(AddressLife))
	if !k.admits(session) || k.exchange(code, "", now) != "" || k.exchange(session, "", now) != "" {
		t.Error("a code does not work exactly once, or a session works as a code")
	}
	if k.exchange(late, "", now.Add(AddressLife+1)) != "" {
		t.Error("an expired code works")
	}
	first, second := k.mint(now), k.mint(now)
	for range keysMax - 1 {
		k.mint(now)
	}
	if k.exchange(first, "", now) != "" || k.exchange(second, "", now) == "" {
		t.Errorf("not exactly the newest %d codes work", keysMax)
	}
}

// A tab that has not got the answer can ask again. Nobody else can.
func TestKeysAnswerTheSameTabAgain(t *testing.T) {
	var k keys
	now := time.Now()
	code := k.mint(now)
	session := k.exchange(code, "mine", now)
	if again := k.exchange(code, "mine", now.Add(2*AddressLife)); !k.admits(session) || again != session {
		t.Errorf("the tab got the session %q, and then %q", session, again)
	}
	for _, c := range [][2]string{{code, ""}, {code, "other"}, {code, "min"}, {"", "mine"}, {"", ""}, {session, "mine"}} {
		if got := k.exchange(c[0], c[1], now); got != "" {
			t.Errorf("exchange(%q, %q) = %q, want no session", c[0], c[1], got)
		}
	}
}

// The API needs a session as its bearer token, and refuses foreign origins and host names. Replies
// carry a strict content policy and no cookies, and the number of streams is limited.
func TestHTTP(t *testing.T) {
	w := newWorld(t)
	s, l := New(Config{Control: w.admin()}), must(Listen("0"))
	served := make(chan error)
	go func() { served <- s.Serve(t.Context(), l) }()
	t.Cleanup(func() {
		if err := <-served; err != nil {
			t.Errorf("Serve() = %v", err)
		}
	})
	origin, code, _ := strings.Cut(s.Address(l.Addr()), "/#code=")
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	ask := func(call, key string, header ...string) *http.Response {
		method, path, _ := strings.Cut(call, " ")
		r := must(http.NewRequestWithContext(t.Context(), method, origin+path, nil))
		r.Header.Set("Authorization", "Bearer "+key)
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		r.Host = r.Header.Get("Host")
		response := must(client.Do(r))
		t.Cleanup(func() { response.Body.Close() })
		return response
	}
	if got := ask("POST /api/session", code, "Origin", "http://127.0.0.1:1").StatusCode; got != http.StatusForbidden {
		t.Errorf("a session for another port = %d, want 403", got)
	}
	var opened struct{ Session string }
	if err := json.NewDecoder(ask("POST /api/session", code, "Origin", origin).Body).Decode(&opened); err != nil || opened.Session == "" {
		t.Fatalf("opening a session = %+v, %v", opened, err)
	}
	session, theft := opened.Session, "GET /api/theft?node="+w.self

	stream := bufio.NewReader(ask("GET /api/stream", session).Body)
	await := func(want string) {
		for !strings.Contains(must(stream.ReadString('\n')), want) {
		}
	}
	await(`"state":"live"`)
	must(w.admin().CreateZone(t.Context(), &api.CreateZoneRequest{Name: "edge"}))
	await(`"edge"`)

	for _, c := range []struct {
		want      int
		call, key string
		header    []string
	}{
		{200, "GET /", "", nil},
		{200, theft, session, []string{"Sec-Fetch-Site", "same-origin"}},
		// A port forward and a link work.
		{200, theft, session, []string{"Host", "localhost:9000", "Origin", "http://localhost:9000"}},
		{200, theft, session, []string{"Host", "[::1]:9000"}},
		{200, "GET /", "", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}},
		{401, "POST /api/session", code, nil},
		{401, "GET /api/stream", "", nil},
		{401, "GET /api/stream?session=" + session, "", []string{"Cookie", "session=" + session}},
		{401, theft, code, nil},
		{403, theft, session, []string{"Origin", "null"}},
		{403, theft, session, []string{"Origin", "http://127.0.0.1:1"}},
		{403, theft, session, []string{"Sec-Fetch-Site", "same-site"}},
		{403, theft, session, []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}},
		{403, "GET /", "", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "iframe"}},
		{404, "GET /api/theft?node=none", session, nil},
		{404, "GET /%2e%2e/wire.go", "", nil},
		{405, "DELETE /api/theft", session, nil},
		{405, "OPTIONS /api/stream", session, nil},
		{421, "GET /", "", []string{"Host", "rebound.invalid"}},
		{421, theft, session, []string{"Host", "127.0.0.1.rebound.invalid:80"}},
	} {
		r := ask(c.call, c.key, c.header...)
		io.Copy(io.Discard, r.Body)
		if r.StatusCode != c.want {
			t.Errorf("%s with %q = %d, want %d", c.call, c.header, r.StatusCode, c.want)
		}
		if !strings.HasPrefix(r.Header.Get("Content-Security-Policy"), "default-src 'none'") || r.Header.Get("Cache-Control") != "no-store" || len(r.Cookies()) > 0 {
			t.Errorf("%s has the headers %v", c.call, r.Header)
		}
	}
	for open := 1; open <= streamsMax; open++ {
		if got := ask("GET /api/stream", session).StatusCode; (got == http.StatusServiceUnavailable) != (open == streamsMax) {
			t.Errorf("a stream beside %d others = %d", open, got)
		}
	}
}

// stuck is the answer to a client that reads nothing.
type stuck struct {
	http.ResponseWriter
	deadline time.Time
}

func (s *stuck) SetWriteDeadline(t time.Time) error { s.deadline = t; return nil }

func (s *stuck) Write([]byte) (int, error) {
	if s.deadline.IsZero() {
		select {}
	}
	time.Sleep(time.Until(s.deadline))
	return 0, os.ErrDeadlineExceeded
}

func TestAStuckReaderIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{})
		s.serveStream(&stuck{ResponseWriter: httptest.NewRecorder()}, httptest.NewRequest("GET", "/api/stream", nil))
		if len(s.streams) != 0 || s.board.viewers != 0 {
			t.Error("the stream still counts")
		}
	})
}
