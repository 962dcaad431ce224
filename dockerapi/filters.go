package dockerapi

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"warden"
)

// filters holds the values of each key of a list's filter. A record must match every key.
type filters map[string][]string

// filters reads the query's filter, and refuses keys that are not among the allowed ones.
func (r *request) filters(allowed ...string) (filters, error) {
	return parseFilters(r.query("filters"), allowed)
}

// parseFilters reads both of Docker's forms: {"key":["value"]} and {"key":{"value":true}}.
func parseFilters(text string, allowed []string) (filters, error) {
	f := filters{}
	if text != "" && json.Unmarshal([]byte(text), &f) != nil {
		var sets map[string]map[string]bool
		if json.Unmarshal([]byte(text), &sets) != nil {
			return nil, dockerError(http.StatusBadRequest, `invalid filter: the parameter filters must be JSON such as {"name":["web"]}`)
		}
		f = filters{}
		for key, set := range sets {
			f[key] = slices.Sorted(maps.Keys(set))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(f)) {
		if len(f[key]) > filterValuesMax {
			return nil, dockerError(http.StatusBadRequest, "invalid filter '%s': it has %d values; the limit is %d", warden.Clip(key), len(f[key]), filterValuesMax)
		}
		if !slices.Contains(allowed, key) {
			return nil, dockerError(http.StatusBadRequest, "invalid filter '%s'", warden.Clip(key))
		}
	}
	return f, nil
}

// equal reports whether the key is absent or has this value.
func (f filters) equal(key, value string) bool {
	return len(f[key]) == 0 || slices.Contains(f[key], value)
}

// prefix reports whether the key is absent, or value begins with one of the key's values.
func (f filters) prefix(key, value string) bool {
	return len(f[key]) == 0 || slices.ContainsFunc(f[key], func(p string) bool { return strings.HasPrefix(value, p) })
}

// node reports whether the key "node" is absent, or has the node's ID or host name.
func (f filters) node(id, hostname string) bool {
	return f.equal("node", id) || f.equal("node", hostname)
}

// boolean returns the test for a filter whose value is true or false.
func (f filters) boolean(key string) (func(bool) bool, error) {
	var wanted []bool
	for _, text := range f[key] {
		value, err := strconv.ParseBool(text)
		if err != nil {
			return nil, dockerError(http.StatusBadRequest, "invalid filter '%s=%s'", key, warden.Clip(text))
		}
		wanted = append(wanted, value)
	}
	return func(value bool) bool { return len(wanted) == 0 || slices.Contains(wanted, value) }, nil
}

// engineLabels is like labels, but NAME= matches only an empty value. Docker's engine, which
// filters networks and events, differs from Swarm in this point.
func (f filters) engineLabels(key string, labels map[string]string) bool {
	return f.labels(key, labels) && !slices.ContainsFunc(f[key], func(want string) bool {
		name, value, hasValue := strings.Cut(want, "=")
		return hasValue && labels[name] != value
	})
}

// labels reports whether the labels match all values of the key, each NAME or NAME=VALUE.
func (f filters) labels(key string, labels map[string]string) bool {
	for _, want := range f[key] {
		name, value, _ := strings.Cut(want, "=")
		if got, ok := labels[name]; !ok || value != "" && got != value {
			return false
		}
	}
	return true
}
