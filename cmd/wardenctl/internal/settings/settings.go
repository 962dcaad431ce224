// Package settings is the one table of the settings of a cluster, its zones, issuers and operators.
// Commands declare their flags from it, the cluster's file takes its keys from it, and a plan asks
// it what differs and what widens access. It makes no calls, and reads no files.
//
// To read a record from texts, start with an empty one or with [NewCluster], call [Row.Set] for
// each key, and then [Normalize]. Equal settings always have equal texts.
package settings

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
)

// A Table has the settings of one kind of record, in the order of an export.
type Table []*Row

// Row returns the row with the key, or nil.
func (t Table) Row(key string) *Row {
	if i := slices.IndexFunc(t, func(r *Row) bool { return r.Key == key }); i >= 0 {
		return t[i]
	}
	return nil
}

// Keys returns the keys of all rows.
func (t Table) Keys() (keys []string) {
	for _, r := range t {
		keys = append(keys, r.Key)
	}
	return keys
}

// A Shape says how many texts a setting has.
type Shape int

const (
	One  Shape = iota // at most one text
	List              // any number of texts, whose order means nothing
	Map               // texts of the form NAME=VALUE
)

// A Row is one setting. Its methods take the kind of record that its table is for.
type Row struct {
	Key      string // the name of the flag, and the key in the file
	Shape    Shape
	Compared bool // a plan shows a difference, but an apply does not change the setting

	field string // the path of the field in the record, such as "task_policy.images"
	value value
	// the text of an unset field, if that is not its zero value
	usual  func(record proto.Message) string
	widens judge // nil if the setting is not about access

	help       string // of the flag
	updateHelp string // of the flag that changes the setting or adds to it, if that differs
	removeHelp string // of the flag KEY-rm, if there is one
	// the path in an update's request, if that is not the field's name; * is add or remove
	update string
}

// Get returns the setting as canonical texts, also if it has its default. record may be a nil
// pointer.
func (r *Row) Get(record proto.Message) (texts []string) {
	m, f := find(record, r.field, false)
	switch {
	case r.value.get != nil:
		return r.value.get(record)
	case r.usual != nil && !m.Has(f):
		return []string{r.usual(record)}
	case !f.IsList():
		if text := r.value.format(m.Get(f)); text != "" {
			return []string{text}
		}
		return nil
	}
	for list, i := m.Get(f).List(), 0; i < list.Len(); i++ {
		texts = append(texts, r.value.format(list.Get(i)))
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// Export returns the texts that a file needs to state the setting, or none if it has its default.
func (r *Row) Export(record proto.Message) []string {
	if r.usual != nil {
		return Without(r.Get(record), []string{r.usual(record)})
	}
	return Without(r.Get(record), r.Get(blank(record)))
}

// Set replaces the setting with what the texts say, in any spelling that its flag takes. No texts
// mean the default. An error does not name the key. Errors: CodeInvalid, CodeTooLarge.
func (r *Row) Set(record proto.Message, texts []string) error {
	if r.Shape == One && len(texts) > 1 {
		return invalid("want one value")
	}
	// The setting is checked in a record of its own, so that an error is about this key.
	alone := blank(record)
	for _, text := range texts {
		if strings.TrimSpace(text) == "" && r.Shape != One {
			return invalid("an entry is empty")
		}
		if err := r.value.put(alone, r.field, text); err != nil {
			return warden.Hint(invalid("%v", err), warden.HintOf(err))
		}
	}
	var err error
	if issuer, ok := alone.(*api.OIDCIssuer); ok {
		err = checkPartOfIssuer(issuer)
	} else {
		err = Normalize(alone)
	}
	if err == nil {
		r.copy(record, alone)
	}
	return err
}

// Normalize gives the record's settings the form in which managers store them, and checks them
// together. Errors: CodeInvalid, CodeTooLarge.
func Normalize(record proto.Message) error {
	switch r := record.(type) {
	case *api.Cluster:
		return checkCluster(r)
	case *api.Zone:
		return normalizeZone(r)
	case *api.ProtectedService:
		return normalizeAllowance(r)
	case *api.OIDCIssuer:
		return normalizeIssuer(r)
	}
	return normalizeOperator(record.(*api.Operator))
}

// blank returns a record of the same kind, in which every setting has its default.
func blank(record proto.Message) proto.Message {
	switch record.(type) {
	case *api.Cluster:
		return NewCluster()
	case *api.ProtectedService:
		return &api.ProtectedService{Name: "service"}
	}
	return record.ProtoReflect().New().Interface()
}

// copy gives one record the setting of another. The two then share its memory.
func (r *Row) copy(to, from proto.Message) {
	source, f := find(from, r.field, false)
	if target, _ := find(to, r.field, source.Has(f)); source.Has(f) {
		target.Set(f, source.Get(f))
	} else if target.Has(f) {
		target.Clear(f)
	}
}

// find returns the field at the path and the message that holds it. With create, it adds the
// messages on the way. The field is nil if the record has no such path.
func find(record proto.Message, path string, create bool) (protoreflect.Message, protoreflect.FieldDescriptor) {
	for m := record.ProtoReflect(); ; {
		name, rest, nested := strings.Cut(path, ".")
		switch f := m.Descriptor().Fields().ByName(protoreflect.Name(name)); {
		case !nested || f == nil:
			return m, f
		case create:
			m, path = m.Mutable(f).Message(), rest
		default:
			m, path = m.Get(f).Message(), rest
		}
	}
}

// has reports whether the record has a field at the path, and the field is set.
func has(record proto.Message, path string) bool {
	m, f := find(record, path, false)
	return f != nil && m.Has(f)
}

// Without returns a new list with the members that are not among the others, in linear time.
func Without[T comparable](list, others []T) (rest []T) {
	isOther := make(map[T]bool, len(others))
	for _, v := range others {
		isOther[v] = true
	}
	for _, v := range list {
		if !isOther[v] {
			rest = append(rest, v)
		}
	}
	return rest
}

func sorted[T cmp.Ordered](list []T) []T { return slices.Compact(slices.Sorted(slices.Values(list))) }

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}
