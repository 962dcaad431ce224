package dockerapi

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"warden"
)

// decode reads the request's body into v. An empty body does not change v. The errors quote no
// value, because a body may hold secrets.
func (r *request) decode(v any) error {
	if r.http.ContentLength == 0 {
		return nil
	}
	header := r.http.Header.Get("Content-Type")
	if kind, _, _ := mime.ParseMediaType(header); kind != "application/json" {
		return dockerError(http.StatusBadRequest, "unsupported Content-Type header (%s): must be 'application/json'", warden.Clip(header))
	}
	tooLarge := dockerError(http.StatusRequestEntityTooLarge, "the request's body is too large; the limit is %d bytes", bodyBytesMax)
	if r.http.ContentLength > bodyBytesMax {
		return tooLarge
	}
	// The request may have waited for its turn. The server lifts the deadline at the body's end.
	http.NewResponseController(r.w.ResponseWriter).SetReadDeadline(time.Now().Add(r.server.timeouts.body))
	body, err := io.ReadAll(http.MaxBytesReader(r.w.ResponseWriter, r.http.Body, bodyBytesMax))
	defer clear(body)
	switch _, huge := errors.AsType[*http.MaxBytesError](err); {
	case huge:
		return tooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		return dockerError(http.StatusRequestTimeout, "the request's body did not arrive within %s", r.server.timeouts.body)
	case err != nil:
		return dockerError(http.StatusBadRequest, "the request's body is cut off after %d bytes", len(body))
	}
	return parseBody(body, v)
}

// parseBody decodes JSON into v. It refuses fields that v lacks, unless they are empty: a field of
// a later API version may protect something, but clients also post many fields that they never set.
func parseBody(body []byte, v any) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	if err := checkBodyShape(body); err != nil {
		return err
	}
	var plain any
	err := json.Unmarshal(body, v)
	if err == nil {
		err = json.Unmarshal(body, &plain)
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		kind, _, _ := strings.Cut(e.Value, " ")
		return dockerError(http.StatusBadRequest, "invalid JSON: %s has the wrong type, or is out of range (got %s)", fieldPath(reflect.TypeOf(v), e.Field), kind)
	} else if e, ok := errors.AsType[*json.SyntaxError](err); ok && int(e.Offset) >= len(body) && strings.Contains(e.Error(), "unexpected end") {
		return dockerError(http.StatusBadRequest, "invalid JSON: unexpected EOF")
	} else if ok {
		return dockerError(http.StatusBadRequest, "invalid JSON: syntax error at byte %d", e.Offset)
	} else if err != nil {
		return dockerError(http.StatusBadRequest, "invalid JSON: an address, a time or base64 data is malformed")
	}
	if unknown := unknownFields(nil, "", plain, reflect.TypeOf(v)); len(unknown) > 0 {
		return dockerError(http.StatusBadRequest, "%s: API 1.%d has no such field; check the spelling, or leave the field out", strings.Join(unknown, ", "), versionMax)
	}
	return nil
}

// fieldPath removes the names of embedded structs from the path in an error of encoding/json.
func fieldPath(t reflect.Type, path string) string {
	var names []string
	for name := range strings.SplitSeq(path, ".") {
		for slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map}, t.Kind()) {
			t = t.Elem()
		}
		if t.Kind() != reflect.Struct {
			break
		}
		if field := fieldsOf(t)[strings.ToLower(name)]; field != nil {
			names, t = append(names, name), field
		}
	}
	if len(names) == 0 {
		return "the body"
	}
	return strings.Join(names, ".")
}

// checkBodyShape refuses a body whose decoding would take much more memory than its size suggests.
func checkBodyShape(body []byte) error {
	depth, values, quoted := 0, 1, false
	for i := 0; i < len(body); i++ {
		switch c := body[i]; {
		case c == '"':
			quoted = !quoted
		case quoted:
			if c == '\\' {
				i++
			}
		case c == '{' || c == '[':
			depth, values = depth+1, values+1
		case c == '}' || c == ']':
			depth--
		case c == ',':
			values++
		}
		if depth > bodyDepthMax {
			return dockerError(http.StatusBadRequest, "invalid JSON: the body is nested more than %d levels deep", bodyDepthMax)
		}
		if values > bodyValuesMax {
			return dockerError(http.StatusRequestEntityTooLarge, "the request's body has too many values; the limit is %d", bodyValuesMax)
		}
	}
	return nil
}

// unknownFields appends the paths of the fields that a decoded value has and the type t lacks. It
// skips empty and stray fields, and stops after a few.
func unknownFields(found []string, path string, value any, t reflect.Type) []string {
	const shownMax = 8
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if p := reflect.PointerTo(t); p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) {
		return found
	}
	switch value := value.(type) {
	case []any:
		for i := 0; i < len(value) && t.Kind() == reflect.Slice; i++ {
			found = unknownFields(found, fmt.Sprintf("%s[%d]", path, i), value[i], t.Elem())
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			at := strings.TrimPrefix(path+"."+warden.Clip(key), ".")
			switch t.Kind() {
			case reflect.Map:
				found = unknownFields(found, at, value[key], t.Elem())
			case reflect.Struct:
				if field := fieldsOf(t)[strings.ToLower(key)]; field != nil {
					found = unknownFields(found, at, value[key], field)
				} else if !isEmptyJSON(value[key]) && len(found) < shownMax && !isStray(t, key) {
					found = append(found, at)
				}
			}
		}
	}
	return found
}

// isEmptyJSON reports whether a decoded value holds nothing but zero values.
func isEmptyJSON(value any) bool {
	switch value := value.(type) {
	case []any:
		return len(value) == 0
	case map[string]any:
		for _, member := range value {
			if !isEmptyJSON(member) {
				return false
			}
		}
		return true
	}
	return value == nil || value == false || value == "" || value == 0.0
}

var knownFields sync.Map // from a struct's type to the result of fieldsOf

// fieldsOf returns the types of the fields that encoding/json fills in a struct, by their names in
// lower case.
func fieldsOf(t reflect.Type) map[string]reflect.Type {
	if known, ok := knownFields.Load(t); ok {
		return known.(map[string]reflect.Type)
	}
	fields := map[string]reflect.Type{}
	for _, f := range reflect.VisibleFields(t) {
		switch name, _, _ := strings.Cut(f.Tag.Get("json"), ","); {
		case !f.IsExported() || name == "-" || f.Anonymous && name == "":
		case name != "":
			fields[strings.ToLower(name)] = f.Type
		default:
			fields[strings.ToLower(f.Name)] = f.Type
		}
	}
	knownFields.Store(t, fields)
	return fields
}
