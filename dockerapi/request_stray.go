package dockerapi

import (
	"reflect"
	"slices"

	engine "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
)

// strayFields lists the fields that Portainer and dockerode post although Docker's API lacks them.
// An engine ignores them. Each repeats the request's path or query, or is the client's own
// bookkeeping.
var strayFields = map[reflect.Type][]string{
	reflect.TypeFor[swarm.NodeSpec]():           {"Id", "Version", "version"},
	reflect.TypeFor[swarm.ServiceSpec]():        {"registryId", "version"},
	reflect.TypeFor[engine.CreateRequest]():     {"name"},
	reflect.TypeFor[engine.ExecCreateRequest](): {"id"},
	reflect.TypeFor[engine.ExecStartRequest]():  {"hijack", "stdin"},
}

// angularKey is what AngularJS, in which Portainer is written, adds to each entry of a list that it
// displays.
const angularKey = "$$hashKey"

// isStray reports whether key is a stray field of the struct t, or of a struct that t embeds.
func isStray(t reflect.Type, key string) bool {
	if key == angularKey || slices.Contains(strayFields[t], key) {
		return true
	}
	for f := range t.Fields() {
		if f.Anonymous && slices.Contains(strayFields[f.Type], key) {
			return true
		}
	}
	return false
}
