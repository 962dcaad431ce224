// Package describe computes the texts of audit records that need no state: the fields of an
// object, the names of what a change has touched, and the removal of pasted keys. It is pure. The
// apply calls it, so its results for a released apply version must never change.
package describe

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/internal/state/fieldrule"
)

// The parts of each kind of object whose names an audit record lists if they changed. The facts of
// the other kinds cover all that can change in them.
var (
	clusterParts   = lazyParts(&api.Cluster{})
	nodeParts      = lazyParts(&api.Node{})
	serviceParts   = lazyParts(&api.ServiceSpec{})
	taskParts      = lazyParts(&api.TaskSpec{})
	containerParts = lazyParts(&api.Container{})
	secretParts    = lazyParts(&api.Secret{})
	versionParts   = lazyParts(&api.SecretVersion{})
	networkParts   = lazyParts(&api.Network{})
	volumeParts    = lazyParts(&api.Volume{})
)

// part is an audited field.
type part struct {
	field protoreflect.FieldDescriptor
	name  string
	// since is the first apply version whose records name the part, so that a build that knows more
	// fields writes the same record. It is 0 if the first version of the audit log has the part.
	since uint32
	place float64
	index int // in the Go struct
}

type parts []part

func lazyParts(m proto.Message) func() parts {
	return sync.OnceValue(func() parts { return partsOf(m) })
}

// partsOf returns the audited fields of a message, in the order of audit records.
func partsOf(m proto.Message) (list parts) {
	d := m.ProtoReflect().Descriptor()
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		rule := fieldrule.Of(f)
		p := part{field: f, name: strings.TrimSuffix(string(f.Name()), "_ns"), place: cmp.Or(rule.Place, float64(f.Number()))}
		if rule.Since > warden.AuditVersion {
			p.since = rule.Since
		}
		for field := range reflect.TypeOf(m).Elem().Fields() {
			if strings.Contains(field.Tag.Get("protobuf"), ",name="+string(f.Name())+",") {
				p.index = field.Index[0]
			}
		}
		switch f.FullName() {
		case "warden.v1.ServiceSpec.task", "warden.v1.TaskSpec.container":
			continue // Records name the fields of these messages.
		case "warden.v1.TaskSpec.labels":
			p.name = "container_labels"
		}
		if fieldrule.Is(f, fieldrule.Audited) {
			list = append(list, p)
		}
	}
	slices.SortStableFunc(list, func(a, b part) int { return cmp.Compare(a.place, b.place) })
	return list
}

// changed appends the names of the parts of the apply version in which old and next differ.
func (list parts) changed(names []string, old, next proto.Message, version uint32) []string {
	if old == next {
		return names
	}
	a, b := old.ProtoReflect(), next.ProtoReflect()
	for _, p := range list {
		if version < p.since {
			continue
		}
		isSet := a.Has(p.field) || b.Has(p.field)
		if isSet && !a.Get(p.field).Equal(b.Get(p.field)) {
			names = append(names, p.name)
		}
	}
	return names
}

// changedInSpec is like changed, but an empty message differs from an absent one. Services change
// more often than other objects, and Go's reflection is faster than that of protobuf.
func changedInSpec[M any](list parts, names []string, old, next *M, version uint32) []string {
	if old == next {
		return names
	}
	if old == nil || next == nil {
		empty := new(M)
		old, next = cmp.Or(old, empty), cmp.Or(next, empty)
	}
	a, b := reflect.ValueOf(old).Elem(), reflect.ValueOf(next).Elem()
	for _, p := range list {
		if version >= p.since && !sameValue(a.Field(p.index), b.Field(p.index)) {
			names = append(names, p.name)
		}
	}
	return names
}

func sameValue(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.Slice:
		equal := a.Len() == b.Len()
		for i := 0; equal && i < a.Len(); i++ {
			equal = sameValue(a.Index(i), b.Index(i))
		}
		return equal
	case reflect.Pointer, reflect.Map:
		switch x := a.Interface().(type) {
		case proto.Message:
			return proto.Equal(x, b.Interface().(proto.Message))
		case map[string]string:
			return maps.Equal(x, b.Interface().(map[string]string))
		}
		bothEmpty := a.Kind() == reflect.Map && a.Len()+b.Len() == 0
		return bothEmpty || reflect.DeepEqual(a.Interface(), b.Interface())
	}
	return a.Equal(b)
}

// ChangedParts returns the names of the parts of the apply version in which two versions of an
// object differ. Both have the same type.
func ChangedParts(old, next proto.Message, version uint32) []string {
	var list parts
	switch next := next.(type) {
	case *api.Service:
		a, b := old.(*api.Service).GetSpec(), next.GetSpec()
		names := changedInSpec(serviceParts(), nil, a, b, version)
		names = changedInSpec(taskParts(), names, a.GetTask(), b.GetTask(), version)
		if proto.Equal(a.GetTask().GetContainer(), b.GetTask().GetContainer()) {
			return names
		}
		return containerParts().changed(names, a.GetTask().GetContainer(), b.GetTask().GetContainer(), version)
	case *api.Cluster:
		list = clusterParts()
	case *api.Node:
		list = nodeParts()
	case *api.Secret:
		list = secretParts()
	case *api.SecretVersion:
		list = versionParts()
	case *api.Network:
		list = networkParts()
	case *api.Volume:
		list = volumeParts()
	}
	return list.changed(nil, old, next, version)
}

// ChangedVariables returns the sorted names of the variables that were added, changed or removed.
func ChangedVariables(old, next *api.Service) []string {
	was, is := old.GetSpec().GetTask().GetEnv(), next.GetSpec().GetTask().GetEnv()
	var names []string
	for _, pair := range [...][2][]string{{was, is}, {is, was}} {
		for i, variable := range pair[0] {
			// Most variables keep their position.
			if other := pair[1]; (i >= len(other) || other[i] != variable) && !slices.Contains(other, variable) {
				name, _, _ := strings.Cut(variable, "=")
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ChangedKeys returns the sorted keys that were added, changed or removed.
func ChangedKeys(old, next map[string]string) []string {
	if maps.Equal(old, next) {
		return nil
	}
	var keys []string
	for k, v := range next {
		if was, ok := old[k]; !ok || was != v {
			keys = append(keys, k)
		}
	}
	for k := range old {
		if _, ok := next[k]; !ok {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	return keys
}
