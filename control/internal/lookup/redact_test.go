package lookup

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
)

// sealedFields calls visit for each field whose name begins with "sealed_", at any depth of m. It
// creates the messages on the way.
func sealedFields(m protoreflect.Message, visit func(protoreflect.Message, protoreflect.FieldDescriptor)) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case strings.HasPrefix(string(f.Name()), "sealed_"):
			visit(m, f)
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			list := m.Mutable(f).List()
			if list.Len() == 0 {
				list.AppendMutable()
			}
			sealedFields(list.Get(0).Message(), visit)
		default:
			sealedFields(m.Mutable(f).Message(), visit)
		}
	}
}

func TestRedactHidesEverySealedField(t *testing.T) {
	kinds, found := (&api.Object{}).ProtoReflect().Descriptor().Fields(), 0
	for i := range kinds.Len() {
		record := func(o *api.Object) protoreflect.Message { return o.ProtoReflect().Mutable(kinds.Get(i)).Message() }
		stored := &api.Object{}
		sealedFields(record(stored), func(m protoreflect.Message, f protoreflect.FieldDescriptor) {
			m.Set(f, protoreflect.ValueOfBytes([]byte("key")))
			found++
		})
		sealedFields(record(Redact(stored)), func(m protoreflect.Message, f protoreflect.FieldDescriptor) {
			if m.Has(f) {
				t.Errorf("redact keeps %s", f.FullName())
			}
		})
		sealedFields(record(stored), func(m protoreflect.Message, f protoreflect.FieldDescriptor) {
			if !m.Has(f) {
				t.Errorf("redact removes %s from the stored record", f.FullName())
			}
		})
	}
	if found == 0 {
		t.Error("no record has a sealed field")
	}
}
