package dockerapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"warden"
)

// zoneHeader names the zone of a new object that has no label for its zone.
const zoneHeader = "Warden-Zone"

// request is one HTTP request with its caller.
type request struct {
	*Caller
	server  *Server
	ctx     context.Context // ends with the request, or when the caller's connection is cut
	access  context.Context // like ctx, but does not end when the client hangs up
	w       *response
	http    *http.Request
	version int        // the minor number of the API version that the client speaks
	values  url.Values // the query
	call    string     // see route.call

	deploy *stackDeploy // of the connection

	account *account
	closed  func()    // see connection.closed
	began   time.Time // when the work began, plus the time that the method idle has taken
	streams bool      // the request counts as a stream
}

// id returns the {id} of the route's pattern.
func (r *request) id() string { return r.http.PathValue("id") }

// query returns a parameter of the query.
func (r *request) query(name string) string { return r.values.Get(name) }

// flag reads a boolean parameter as Docker does: every unknown value is true.
func (r *request) flag(name string) bool {
	switch strings.ToLower(strings.TrimSpace(r.query(name))) {
	case "", "0", "no", "false", "none":
		return false
	}
	return true
}

// objectVersion returns the version of the object that an update has read.
func (r *request) objectVersion(noun string) (uint64, error) {
	n, err := strconv.ParseUint(r.query("version"), 10, 64)
	if err != nil {
		return 0, dockerError(http.StatusBadRequest, "invalid %s version '%s'", noun, warden.Clip(r.query("version")))
	}
	return n, nil
}

// zone returns the zone that the request's header asks for, or "".
func (r *request) zone() string { return strings.TrimSpace(r.http.Header.Get(zoneHeader)) }

// idle runs a function that waits for something other than the server, so that the time is not
// charged to the caller.
func (r *request) idle(wait func()) {
	start := time.Now()
	wait()
	r.began = r.began.Add(time.Since(start))
}

// release returns the request's turn or stream to its caller's account.
func (r *request) release() {
	if r.streams {
		r.account.give(heldStreams)
		return
	}
	work := max(requestCost, time.Since(r.began))
	for _, lines := range r.http.Header { // They were parsed before the request began.
		work += time.Duration(len(lines)) * time.Microsecond
	}
	r.account.end(work)
}
