package dockerapi

import (
	"context"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"warden"
)

// The minor numbers of the API versions that the server speaks.
const (
	versionMin = 24
	versionMax = 51
)

// route is one endpoint.
type route struct {
	pattern  string // for http.ServeMux, without the version
	handle   func(*request) error
	readOnly bool // the read-only API has this endpoint, too
	// call is the gRPC method under which the audit log records a request that ends early, for
	// example at a hidden object. If call is empty, the route's lookups count as reads.
	call string
}

func routes() []route {
	return slices.Concat(systemRoutes, swarmRoutes, nodeRoutes, eventRoutes, serviceRoutes, taskRoutes, fileRoutes, networkRoutes,
		containerRoutes, runRoutes, streamRoutes, metricRoutes, unsupportedRoutes)
}

// router matches requests with routes. Its ResponseWriter must be a *routeMatch.
var router = sync.OnceValue(func() *http.ServeMux {
	mux := http.NewServeMux()
	for _, rt := range routes() {
		mux.HandleFunc(rt.pattern, func(w http.ResponseWriter, _ *http.Request) { w.(*routeMatch).route = rt })
	}
	return mux
})

// routeMatch receives the route from the router. It drops the router's own answers, because
// clients would follow a redirect with a GET, and take the result for that of their change.
type routeMatch struct{ route route }

func (*routeMatch) Header() http.Header         { return http.Header{} }
func (*routeMatch) Write(b []byte) (int, error) { return len(b), nil }
func (*routeMatch) WriteHeader(int)             {}

func (s *Server) serveHTTP(w http.ResponseWriter, hr *http.Request) {
	header := w.Header()
	header.Set("Api-Version", "1."+strconv.Itoa(versionMax))
	header.Set("Docker-Experimental", "false")
	header.Set("Ostype", "linux")
	header.Set("Server", "Warden")
	header.Set("X-Content-Type-Options", "nosniff")
	c := hr.Context().Value(connectionKey{}).(*connection)
	r := &request{Caller: c.caller, server: s, account: c.account, closed: c.closed, ctx: hr.Context(), http: hr, version: versionMax}
	r.deploy = &c.deploy
	r.w = &response{ResponseWriter: w, r: r, patience: s.timeouts.write}
	defer r.w.extend() // The server sends the rest of the answer after this function has returned.
	err := c.refusal
	if err == nil {
		err = context.Cause(c.ctx)
	}
	if err != nil {
		header.Set("Connection", "close")
		r.fail(err)
		return
	}
	if c.account.crowded() {
		header.Set("Connection", "close")
	}
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	defer context.AfterFunc(hr.Context(), cancel)()
	r.ctx, r.access = ctx, c.ctx
	if err = c.account.begin(ctx, s.timeouts.queue); err == nil {
		r.began = time.Now()
		defer r.release()
		err = r.dispatch()
	}
	if err != nil {
		r.fail(err)
	}
}

// dispatch runs the request's handler, and turns its panic into an error.
func (r *request) dispatch() (err error) {
	defer func() {
		if p := recover(); p != nil {
			r.server.cfg.Logger.Error("a request to Docker's API failed", "route", r.http.Pattern, "panic", p, "stack", string(debug.Stack()))
			err = dockerError(http.StatusInternalServerError, "the request hit a bug in Warden; the server's log has the details")
		}
	}()
	var path string
	if r.version, path, err = splitVersion(r.http.URL.Path); err != nil {
		return err
	}
	target := *r.http.URL
	target.Path, target.RawPath = path, escapeName(r.http.Method, path)
	r.http = r.http.WithContext(r.ctx)
	r.http.URL, r.values = &target, target.Query()
	var match routeMatch
	router().ServeHTTP(&match, r.http)
	r.call = match.route.call
	switch {
	case r.Control == nil && !match.route.readOnly:
		return errReadOnly
	case match.route.handle == nil:
		return r.unsupported()
	}
	return match.route.handle(r)
}

// splitVersion returns the minor number of the version that a path begins with, and the rest of the
// path with single slashes. A path without a version asks for the newest one.
func splitVersion(path string) (minor int, rest string, err error) {
	for strings.Contains(path, "//") {
		path = strings.ReplaceAll(path, "//", "/")
	}
	prefixed, ok := strings.CutPrefix(path, "/v")
	version, rest, _ := strings.Cut(prefixed, "/")
	if !ok || version == "" || strings.Trim(version, "0123456789.") != "" {
		return versionMax, path, nil
	}
	// Atoi gives 0 for an empty number, and the largest int for a huge one.
	numbers := strings.SplitN(version+".", ".", 3)
	major, _ := strconv.Atoi(numbers[0])
	minor, _ = strconv.Atoi(numbers[1])
	switch {
	case major > 1 || major == 1 && minor > versionMax:
		err = dockerError(http.StatusBadRequest, "client version %s is too new. Maximum supported API version is 1.%d", warden.Clip(version), versionMax)
	case major < 1 || minor < versionMin:
		err = dockerError(http.StatusBadRequest, "client version %s is too old. Minimum supported API version is 1.%d, please upgrade your client to a newer version", warden.Clip(version), versionMin)
	}
	return minor, "/" + rest, err
}

// escapeName returns a path in which the name of a container, image or volume is one element,
// although such names have slashes. For all other paths it returns "".
func escapeName(method, path string) string {
	area, name, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	action := ""
	switch last := strings.LastIndexByte(name, '/'); {
	case last < 0, area != "containers" && area != "images" && area != "volumes":
		return ""
	case area == "containers" && (method == http.MethodGet && strings.HasSuffix(name, "/attach/ws") ||
		method == http.MethodDelete && strings.HasSuffix(name[:last], "/checkpoints")):
		// These two actions have two path segments.
		first := strings.LastIndexByte(name[:last], '/')
		name, action = name[:first], name[first:last+1]+url.PathEscape(name[last+1:])
	case area != "volumes" && method != http.MethodDelete:
		name, action = name[:last], "/"+url.PathEscape(name[last+1:])
	}
	return "/" + area + "/" + url.PathEscape(name) + action
}
