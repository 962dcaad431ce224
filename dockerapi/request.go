package dockerapi

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"warden"
)

// zoneHeader names the zone of a new object that has no label for its zone.
const zoneHeader = "Warden-Zone"

// request is one HTTP request with its caller.
type request struct {
	*Caller
	server  *Server
	ctx     context.Context // ends with the request, or when the caller's connection is cut
	w       http.ResponseWriter
	http    *http.Request
	version int // the minor number of the API version that the client speaks
}

// id returns the {id} of the route's pattern.
func (r *request) id() string { return r.http.PathValue("id") }

// query returns a parameter of the query.
func (r *request) query(name string) string { return r.http.URL.Query().Get(name) }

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

// decode reads the request's body into v.
func (r *request) decode(v any) error {
	if err := json.NewDecoder(http.MaxBytesReader(r.w, r.http.Body, warden.MessageMax)).Decode(v); err != nil {
		return dockerError(http.StatusBadRequest, "invalid JSON: %v", err)
	}
	return nil
}

// reply sends v as the answer, or only the status if v is nil.
func (r *request) reply(status int, v any) error {
	if v == nil {
		r.w.WriteHeader(status)
		return nil
	}
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	r.w.Header().Set("Content-Type", "application/json")
	r.w.WriteHeader(status)
	r.w.Write(append(body, '\n'))
	return nil
}

// stream sends the headers of an answer that has no known end, and returns a function that sends
// one piece of it at once. After stream, a handler's error only ends the answer.
func (r *request) stream(contentType string) (send func([]byte) error, err error) {
	if contentType != "" {
		r.w.Header().Set("Content-Type", contentType)
	}
	control := http.NewResponseController(r.w)
	return func(piece []byte) error {
		if _, err := r.w.Write(piece); err != nil {
			return err
		}
		return control.Flush()
	}, control.Flush()
}
