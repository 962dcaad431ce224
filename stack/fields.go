package stack

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"warden/api"
	"warden/internal/state/fieldrule"
)

// Field is one difference between an object and its declaration.
type Field struct {
	Name string // such as "replicas" or "env.MODE"
	Text string // such as "1 -> 3" or "changes"
}

// derived lists the fields that only repeat what other fields say, or that have no effect.
var derived = map[protoreflect.Name]bool{"secret_id": true, "network_id": true, "templated": true, "service_labels": true, "platforms": true, "docker_fields": true,
	"files": true}

// specFields returns the differences between two specs. It works on the descriptors, so that a new
// field cannot be forgotten.
func specFields(old, next *api.ServiceSpec) []Field {
	all := messageFields("", old.ProtoReflect(), next.ProtoReflect())
	if len(all) == 0 && !maps.Equal(old.GetDockerFields(), next.GetDockerFields()) {
		return []Field{{"settings without effect", "change"}}
	}
	return all
}

func messageFields(prefix string, old, next protoreflect.Message) (all []Field) {
	fields := old.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		a, b := old.Get(f), next.Get(f)
		name := prefix + fieldName(f)
		switch {
		// An empty identity, and a uid of 0, differ from their absence.
		case strings.HasPrefix(name, "identity") && f.HasPresence() && old.Has(f) != next.Has(f):
			text := "is removed"
			if next.Has(f) {
				text = strings.TrimSuffix("is added: "+valueText(f, b), ": ")
			}
			all = append(all, Field{name, text})
		case derived[f.Name()] || a.Equal(b):
		// The values of sensitive fields are never shown, because they often hold passwords.
		case name == "env":
			all = append(all, mapFields(name, variables(a.List()), variables(b.List()), true)...)
		case fieldrule.Is(f, fieldrule.Sensitive):
			all = append(all, Field{name, "changes"})
		case f.IsMap():
			if f.FullName() == "warden.v1.TaskSpec.labels" {
				name = "container_labels"
			}
			all = append(all, mapFields(name, texts(a.Map()), texts(b.Map()), false)...)
		case f.IsList():
			all = append(all, listFields(name, entries(f, a.List()), entries(f, b.List()))...)
		case name == "task", name == "schedule", name == "container", name == "network":
			all = append(all, messageFields("", a.Message(), b.Message())...)
		case f.Message() != nil:
			all = append(all, messageFields(name+".", a.Message(), b.Message())...)
		default:
			all = append(all, Field{name, valueText(f, a) + " -> " + valueText(f, b)})
		}
	}
	return all
}

func fieldName(f protoreflect.FieldDescriptor) string {
	if f.FullName() == "warden.v1.TaskNetwork.mode" {
		return "network_mode"
	}
	return strings.NewReplacer("_ns", "", "nano_", "", "secret_name", "name", "network_name", "name").Replace(string(f.Name()))
}

// mapFields returns the differences between two maps. If hidden is true, it omits the values.
func mapFields(name string, old, next map[string]string, hidden bool) (all []Field) {
	for _, k := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(next))))) {
		a, had := old[k]
		b, has := next[k]
		text := fmt.Sprintf("%q -> %q", a, b)
		switch {
		case !has:
			text = "is removed"
		case had && a == b:
			continue
		case hidden && had:
			text = "changes"
		case hidden:
			text = "is added"
		case !had:
			text = fmt.Sprintf("is added: %q", b)
		}
		all = append(all, Field{name + "." + k, text})
	}
	if len(all) == 0 && hidden {
		return []Field{{name, "the order changes"}}
	}
	return all
}

func listFields(name string, old, next []string) (all []Field) {
	only := func(sign string, in, notIn []string) {
		notIn = slices.Sorted(slices.Values(notIn))
		for _, text := range in {
			if _, found := slices.BinarySearch(notIn, text); !found {
				all = append(all, Field{name, sign + text})
			}
		}
	}
	only("- ", old, next)
	only("+ ", next, old)
	if len(all) == 0 && !slices.Equal(old, next) {
		return []Field{{name, "the order changes"}}
	}
	return all
}

func variables(env protoreflect.List) map[string]string {
	all := map[string]string{}
	for i := range env.Len() {
		name, value, _ := strings.Cut(env.Get(i).String(), "=")
		all[name] = value
	}
	return all
}

func texts(m protoreflect.Map) map[string]string {
	all := map[string]string{}
	for k, v := range m.Range {
		all[k.String()] = v.String()
	}
	return all
}

func entries(f protoreflect.FieldDescriptor, list protoreflect.List) (all []string) {
	for i := range list.Len() {
		all = append(all, valueText(f, list.Get(i)))
	}
	return all
}

// valueText returns a value, or an entry of a list, as users write it.
func valueText(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	name := string(f.Name())
	switch {
	case f.Message() != nil:
		return messageText(v.Message())
	case f.Enum() != nil:
		if v.Enum() == 0 {
			return "default"
		}
		if f.FullName() == "warden.v1.TaskIdentity.on_change" {
			return api.OnChange(v.Enum()).IdentityWord()
		}
		if w, ok := enumOf(f, v).(interface{ Word() string }); ok && w.Word() != "" {
			return w.Word()
		}
		if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
			common := strings.TrimSuffix(string(f.Enum().Values().Get(0).Name()), "UNSPECIFIED")
			return strings.ToLower(strings.TrimPrefix(string(known.Name()), common))
		}
	case strings.HasSuffix(name, "_ns"):
		return time.Duration(v.Int()).String()
	case strings.HasSuffix(name, "nano_cpus"):
		return fmt.Sprint(float64(v.Int()) / 1e9)
	case strings.HasSuffix(name, "mode") && f.Kind() == protoreflect.Uint32Kind:
		return fmt.Sprintf("%#o", v.Uint())
	case v.String() == "":
		return `""`
	}
	return v.String()
}

// enumOf returns the value with its Go type, or nil.
func enumOf(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	t, err := protoregistry.GlobalTypes.FindEnumByName(f.Enum().FullName())
	if err != nil {
		return nil
	}
	return t.New(v.Enum())
}

// messageText returns the fields that are set, as in "target=80,published=8080".
func messageText(m protoreflect.Message) string {
	var parts []string
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case !m.Has(f) || derived[f.Name()]:
		case fieldrule.Is(f, fieldrule.Sensitive):
			parts = append(parts, fieldName(f)+"=(hidden)")
		case f.IsMap():
			parts = append(parts, fieldName(f)+"="+strings.TrimPrefix(fmt.Sprint(texts(m.Get(f).Map())), "map"))
		case f.IsList():
			parts = append(parts, fieldName(f)+"="+fmt.Sprint(entries(f, m.Get(f).List())))
		default:
			parts = append(parts, fieldName(f)+"="+valueText(f, m.Get(f)))
		}
	}
	return strings.Join(parts, ",")
}
