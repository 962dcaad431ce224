package dockerapi

import (
	"context"
	"net/http"
	"regexp"
	"slices"
	"strconv"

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
}

func routes() []route {
	return slices.Concat(systemRoutes, swarmRoutes, nodeRoutes, eventRoutes, serviceRoutes, taskRoutes, fileRoutes, networkRoutes)
}

type requestKey struct{}

func (s *Server) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	for _, rt := range routes() {
		mux.HandleFunc(rt.pattern, func(_ http.ResponseWriter, hr *http.Request) {
			r := hr.Context().Value(requestKey{}).(*request)
			r.http = hr
			if r.Control == nil && !rt.readOnly {
				r.fail(errReadOnly)
			} else if err := rt.handle(r); err != nil {
				r.fail(err)
			}
		})
	}
	mux.HandleFunc("/", func(_ http.ResponseWriter, hr *http.Request) {
		r := hr.Context().Value(requestKey{}).(*request)
		if r.Control == nil {
			r.fail(errReadOnly)
			return
		}
		r.fail(dockerError(http.StatusNotFound, "page not found"))
	})
	return mux
}

var errReadOnly = warden.Hint(warden.Errorf(warden.CodeDenied, "", "this socket is a read-only view of the task's zone"),
	"use an operator's certificate from `wardenctl context export --docker`")

var versionPrefix = regexp.MustCompile(`^/v1\.([0-9]{1,4})(/.*)$`)

func (s *Server) serveHTTP(w http.ResponseWriter, hr *http.Request) {
	w.Header().Set("Api-Version", "1."+strconv.Itoa(versionMax))
	w.Header().Set("Ostype", "linux")
	r := &request{server: s, w: w, http: hr, version: versionMax}
	c, err := hr.Context().Value(acceptedKey{}).(accepted)()
	if err != nil {
		r.fail(err)
		return
	}
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	defer context.AfterFunc(hr.Context(), cancel)()
	r.Caller, r.ctx = c.caller, ctx
	hr = hr.Clone(context.WithValue(ctx, requestKey{}, r))
	if m := versionPrefix.FindStringSubmatch(hr.URL.Path); m != nil {
		r.version, _ = strconv.Atoi(m[1])
		hr.URL.Path, hr.URL.RawPath = m[2], ""
	}
	s.mux.ServeHTTP(w, hr)
}
