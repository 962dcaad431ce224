package dockerapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// browsing is a Source whose lists come from a function.
type browsing struct {
	Source
	lines iter.Seq2[*api.Line, error]
}

func (b browsing) Browse(context.Context, *api.BrowseRequest) iter.Seq2[*api.Line, error] {
	return b.lines
}

// listing returns a client whose lists come from the function.
func (w *world) listing(id string, lines iter.Seq2[*api.Line, error]) *client {
	caller := OperatorCaller(id, w.conn)
	caller.Source = browsing{caller.Source, lines}
	return w.as(caller)
}

// raw opens a connection, and sends the text on it.
func (c *client) raw(text string) *net.UnixConn {
	c.t.Helper()
	conn, err := net.Dial("unix", c.socket)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(patience))
	io.WriteString(conn, text)
	return conn.(*net.UnixConn)
}

// answerOn reads an answer, and returns its status and, unless that is 200, its body.
func answerOn(conn net.Conn) string {
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err.Error()
	} else if response.StatusCode == http.StatusOK {
		return "200"
	}
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", string(body))
}

func rawGet(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: docker\r\n\r\n" }

// Paths work without a version and with versions 1.24 to 1.51. Other versions, unknown routes and
// bad filters are refused, each with its status and text.
func TestPathsAndVersions(t *testing.T) {
	w := newWorld(t)
	for _, path := range []string{"/services", "/v1.24/services", "/v1.51/services", "//v1.41//services", "/v1.41.0/services"} {
		header := w.open("GET "+path, nil).Header
		if ask[[]any](w.client, "GET "+path, nil) == nil || header.Get("Api-Version") != "1.51" || header.Get("Ostype") != "linux" || header.Get("Content-Type") != "application/json" {
			t.Errorf("GET %s has the headers %v, want an empty list of API 1.51", path, header)
		}
	}
	for _, version := range []string{"1.52", "2", "2.0", "1.99999999999999999999"} {
		w.fails("GET /v"+version+"/services", nil, http.StatusBadRequest, "client version "+version+" is too new. Maximum supported API version is 1.51")
	}
	for _, version := range []string{"1.23", "1", "0.99", "."} {
		w.fails("GET /v"+version+"/services", nil, http.StatusBadRequest, "client version "+version+" is too old. Minimum supported API version is 1.24")
	}
	for _, line := range []string{"GET /", "GET /v1.41", "GET /vx/services", "PUT /services", "DELETE /services/a/../b", "GET /./services", "GET /distribution", "DELETE /services/"} {
		w.fails(line, nil, http.StatusNotFound, "page not found")
	}
	w.fails("POST /build", nil, http.StatusNotImplemented, "Docker Engine")
	w.fails("GET /services/a%1b[2J%ff", nil, http.StatusNotFound, `service a\x1b[2J`)
	for filter, want := range map[string]string{
		`{"size":["1"]}`: "invalid filter 'size'", `[`: "invalid filter", `{"id":1}`: "invalid filter", `{"id":[` + strings.Repeat(`"a",`, filterValuesMax) + `"a"]}`: "the limit is 1024",
	} {
		w.fails("GET /services"+withFilters(filter), nil, http.StatusBadRequest, want)
	}
}

func TestReadersOnlyRead(t *testing.T) {
	c := newWorld(t).reader("task")
	for _, rt := range routes() {
		line := strings.NewReplacer("{id}", "x", "{name...}", "x/json", "{$}", "").Replace(rt.pattern)
		if !rt.readOnly {
			c.fails(line, nil, http.StatusForbidden, "read-only", "wardenctl context export --docker")
		} else if !strings.HasPrefix(line, "GET ") {
			t.Errorf("the read-only API has the route %s", rt.pattern)
		}
	}
	c.fails("GET /containers/json", nil, http.StatusForbidden, "read-only")
}

func TestErrorsHaveSwarmsWords(t *testing.T) {
	w := newWorld(t)
	for code, want := range map[warden.Code]string{
		warden.CodeUninitialized: `503 {"message":"This node is not a swarm manager. Use`, warden.CodeNotManager: `503 {"message":"This node is not a swarm manager. Worker`,
		warden.CodeLocked: `503 {"message":"Swarm is encrypted`, warden.CodeNoLeader: `500 {"message":"The swarm does not have a leader.`, warden.CodeLimited: "429", warden.CodeExpired: "403",
	} {
		c := w.listing("a", func(yield func(*api.Line, error) bool) {
			yield(nil, api.Error(warden.Hint(warden.Errorf(code, "asking", "why"), "advice")))
		})
		if got := answerOn(c.raw(rawGet("/services"))); !strings.HasPrefix(got, want) || !strings.Contains(got, "asking: why; advice") {
			t.Errorf("the answer for %s = %s, want %s… with Warden's hint", code, got, want)
		}
	}
	w.listing("a", func(func(*api.Line, error) bool) { panic("sesame") }).fails("GET /services", nil, http.StatusInternalServerError, "bug")
	stranger := w.as(nil)
	if response := stranger.open("GET /_ping", nil); response.StatusCode != http.StatusForbidden || !response.Close {
		t.Errorf("a stranger's ping = %v, want 403 and the end of the connection", response)
	}
}

func TestAFailedListIsNeverComplete(t *testing.T) {
	line := &api.Line{Object: store.Wrap(storetest.Service("web", "default"))}
	c := newWorld(t).listing("a", func(yield func(*api.Line, error) bool) {
		for range 1000 {
			yield(line, nil)
		}
		yield(nil, warden.Errorf(warden.CodeUnavailable, "", "the manager stops"))
	})
	if body, err := io.ReadAll(c.open("GET /services", nil).Body); err != io.ErrUnexpectedEOF || len(body) == 0 {
		t.Errorf("reading a list that fails late = %d bytes, %v; want an unexpected EOF", len(body), err)
	}
}

// A body that is malformed, cut off or too large is refused with the cause. An unknown field is
// accepted only if it holds nothing but zero values.
func TestBodiesAreChecked(t *testing.T) {
	w := newWorld(t)
	const create = "POST /services/create"
	for body, want := range map[string]string{
		`{"Name":"web"`:       "invalid JSON: unexpected EOF",
		`{"Name":sesame}`:     "invalid JSON: syntax error at byte 9",
		`{"Name":"web"} {}`:   "invalid JSON: syntax error",
		`[]`:                  "invalid JSON: the body has the wrong type, or is out of range (got array)",
		`{"Labels":{"a":17}}`: "invalid JSON: Labels has the wrong type, or is out of range (got number)",
		`{"TaskTemplate":{"ContainerSpec":{"DNSConfig":{"Nameservers":["sesame"]}}}}`:    "an address, a time or base64 data is malformed",
		`{"tasktemplate":{"ContainerSpec":{"Mounts":[{},{"Sandbox":true}]}},"Zone":"a"}`: "Zone, tasktemplate.ContainerSpec.Mounts[1].Sandbox: API 1.51 has no such field",
		`{"a":` + strings.Repeat("[", bodyDepthMax):                                      "nested more than 32 levels",
	} {
		w.fails(create, body, http.StatusBadRequest, want)
	}
	w.fails(create, `{"TaskTemplate":{"ContainerSpec":{"Mounts":[`+strings.Repeat("{},", bodyValuesMax/2)+`{}]}}}`, http.StatusRequestEntityTooLarge, "too many values")
	w.with("Content-Type", "text/plain").fails(create, `{}`, http.StatusBadRequest, "must be 'application/json'")
	ask[any](w.with("Content-Type", "application/json; charset=utf-8"), create,
		`{"Later":{"A":null,"B":0,"C":"","D":[],"E":false},"Labels":{"a":"`+strings.Repeat(`[\"`, 50)+`"},"TaskTemplate":{"ContainerSpec":{"Image":"`+testImage+`"}}}`)

	const head = create + " HTTP/1.1\r\nHost: docker\r\nContent-Type: application/json\r\n"
	cut := w.raw(head + "Content-Length: 10\r\n\r\n{}")
	cut.CloseWrite()
	for conn, want := range map[net.Conn]string{
		cut: `400 {"message":"the request's body is cut off after 2 bytes"}`,
		w.raw(head + "Content-Length: 99999999999\r\n\r\n"): "413",
		w.raw(head + fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", bodyBytesMax+1, strings.Repeat(" ", bodyBytesMax+1))): "413",
		w.raw(head + "A: " + strings.Repeat("a", headerBytesMax+8<<10) + "\r\n\r\n"):                                                              "431",
	} {
		if got := answerOn(conn); !strings.HasPrefix(got, want) {
			t.Errorf("the answer = %s, want %s", got, want)
		}
	}
}

func TestSlowClientsAreCutOff(t *testing.T) {
	w := newWorld(t)
	// hasty returns a client of a new server, which has one short timeout.
	hasty := func(shorten func(*timeouts), lines iter.Seq2[*api.Line, error]) *client {
		other := &world{t: t, conn: w.conn, callers: map[string]*Caller{}}
		cfg := w.server.cfg
		cfg.Accept = other.accept
		other.server = NewServer(cfg)
		other.server.timeouts = endless
		shorten(&other.server.timeouts)
		return other.listing("a", lines)
	}
	silent := hasty(func(t *timeouts) { t.header = time.Millisecond }, nil).raw("GET /")
	if _, err := io.ReadAll(silent); err != nil && !strings.Contains(err.Error(), "reset") {
		t.Errorf("a connection without headers = %v, want it closed", err)
	}
	slow := hasty(func(t *timeouts) { t.body = time.Millisecond }, nil).raw("POST /auth HTTP/1.1\r\nHost: d\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{")
	if got := answerOn(slow); !strings.HasPrefix(got, "408") {
		t.Errorf("the answer to a body that never ends = %s, want 408", got)
	}
	line, ended := &api.Line{Object: store.Wrap(storetest.Service("web", "default"))}, make(chan struct{})
	hasty(func(t *timeouts) { t.write = 50 * time.Millisecond }, func(yield func(*api.Line, error) bool) {
		for yield(line, nil) {
		}
		close(ended)
	}).raw(rawGet("/services"))
	select {
	case <-ended:
	case <-time.After(patience):
		t.Error("a client that never reads keeps its request")
	}
}

func TestAThousandStreamsLockNobodyOut(t *testing.T) {
	w := newWorld(t, operatorRecord("vic", "viewer:default"))
	vic, answers := w.operator("vic"), map[string]int{}
	for range 1000 {
		answers[answerOn(vic.raw(rawGet("/events")))]++
	}
	refusal := `429 {"message":"too many streams of events or logs: the limit for one client is 256; end some of them, and try again"}` + "\n"
	if answers["200"] != 256 || answers[refusal] != 744 {
		t.Errorf("the answers to 1,000 streams = %v, want 256 streams and else %s", answers, refusal)
	}
	ask[any](vic, "GET /services", nil)
	if got := answerOn(w.raw(rawGet("/events"))); got != "200" {
		t.Errorf("another caller's stream = %s, want 200", got)
	}
}

func TestConnectionsAreLimited(t *testing.T) {
	w := newWorld(t)
	w.server.timeouts.queue = time.Millisecond
	greedy := w.reader("greedy")
	for range quotas[heldConnections].reader {
		greedy.raw("")
	}
	oldest := greedy.raw("")
	for range refusedMax {
		greedy.raw("")
	}
	if got := answerOn(greedy.raw(rawGet("/services"))); !strings.HasPrefix(got, `429 {"message":"too many connections: the limit for one client is 32`) {
		t.Errorf("the answer on one connection too many = %s, want 429", got)
	}
	oldest.SetDeadline(time.Now().Add(patience))
	if _, err := oldest.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the oldest refused connection = %v, want it closed", err)
	}
	ask[any](w.reader("modest"), "GET /services", nil)
}

func TestEachCallerHasAnAssuredShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all accounts
		q := quotas[heldRequests]
		join := func(id int) *account { a, _ := all.connect(OperatorCaller(fmt.Sprint(id), nil)); return a }
		for i := range q.total {
			if err := join(i/q.caller).begin(t.Context(), time.Second); err != nil {
				t.Fatalf("request %d = %v", i, err)
			}
		}
		if err := join(0).begin(t.Context(), time.Second); err == nil || !strings.Contains(err.Error(), "for one client is 32") {
			t.Errorf("one request beyond the caller's limit = %v", err)
		}
		late := join(99)
		for i := range q.assured + 1 {
			if err := late.begin(t.Context(), time.Second); (err == nil) != (i < q.assured) {
				t.Errorf("request %d of a late caller = %v, want only %d to begin", i, err, q.assured)
			}
		}
		// The caller's own request ends last: it wakes the waiter, which needs room in the total.
		time.AfterFunc(time.Second, func() { join(1).end(0); join(1).end(0); join(0).end(0) })
		if err := join(0).begin(t.Context(), time.Minute); err != nil {
			t.Errorf("a request that has waited for its turn = %v", err)
		}
	})
}

func TestFloodingTasksGetOnlyTheirShare(t *testing.T) {
	const work, span = 10 * time.Millisecond, 10 * time.Minute
	for flooders, most := range map[int]float64{1: 0.11, 20: 0.55} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), span)
			defer cancel()
			var served atomic.Int64
			var floods sync.WaitGroup
			for range flooders {
				all := new(accounts) // Each task has its own server.
				floods.Go(func() {
					for ctx.Err() == nil { // A new connection does not give a new burst.
						a, _ := all.connect(&Caller{ID: "task"})
						if a.begin(ctx, time.Minute) == nil {
							time.Sleep(work)
							served.Add(1)
							a.end(work)
						}
						a.give(heldConnections)
					}
				})
			}
			time.Sleep(span / 2)
			modest, _ := new(accounts).connect(&Caller{ID: "modest"})
			start := time.Now()
			for range 10 {
				modest.begin(ctx, time.Minute)
				modest.end(work)
			}
			if waited := time.Since(start); waited > 0 {
				t.Errorf("a modest task waited %v beside %d that flood", waited, flooders)
			}
			floods.Wait()
			if share := float64(served.Load()) * float64(work) / float64(span); share > most || share < most/2 {
				t.Errorf("%d flooding tasks got %.2f of a core, want up to %.2f", flooders, share, most)
			}
		})
	}
}

func TestReadersPayForRefusalsToo(t *testing.T) {
	w := newWorld(t)
	c, start := w.reader("task"), time.Now()
	for range 10 {
		c.fails("POST /services/create", nil, http.StatusForbidden)
	}
	w.server.accounts.mu.Lock()
	defer w.server.accounts.mu.Unlock()
	if owed, least := w.server.accounts.byID["task"].rested.Sub(start), readerDivisor*(connectionCost+9*requestCost); owed < least {
		t.Errorf("a connection with ten requests costs %v, want at least %v", owed, least)
	}
}

// A proxy may ask for the tasks of all services at once, each on a connection of its own. It keeps
// the connections open for later.
func TestABurstOfAReaderIsNotRefused(t *testing.T) {
	proxy := newWorld(t, storetest.Service("web", "default")).reader("proxy")
	var conns []net.Conn
	for range 3 * quotas[heldConnections].reader {
		conns = append(conns, proxy.raw(""))
	}
	for i, conn := range conns {
		io.WriteString(conn, rawGet("/tasks"+withFilters(`{"service":["web"]}`)))
		if got := answerOn(conn); got != "200" {
			t.Fatalf("the answer on connection %d = %s, want 200", i+1, got)
		}
	}
}

func TestASlowedReaderIsNotRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := new(accounts).connect(&Caller{ID: "proxy"})
		var requests sync.WaitGroup
		for range quotas[heldConnections].reader {
			requests.Go(func() {
				if err := a.begin(t.Context(), defaultTimeouts.queue); err != nil {
					t.Errorf("a request behind costly ones = %v, want it to wait", err)
					return
				}
				a.end(requestCostMax)
			})
		}
		requests.Wait()
	})
}
