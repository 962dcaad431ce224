package state

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
	"warden/internal/state/fieldrule"
)

// fillSensitive gives each sensitive field below m a text with the field's name, as in
// "<Container.entrypoint>". It returns these texts.
func fillSensitive(t *testing.T, m protoreflect.Message, sensitive bool) (texts []string) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		text := "<" + string(f.Parent().Name()+"."+f.Name()) + ">"
		sensitive := sensitive || fieldrule.Is(f, fieldrule.Sensitive)
		switch {
		case f.Message() != nil && f.IsList():
			texts = append(texts, fillSensitive(t, m.Mutable(f).List().AppendMutable().Message(), sensitive)...)
			continue
		case f.Message() != nil && !f.IsMap():
			texts = append(texts, fillSensitive(t, m.Mutable(f).Message(), sensitive)...)
			continue
		case !sensitive:
			continue
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOf("key").MapKey(), protoreflect.ValueOf(text))
		case f.IsList():
			m.Mutable(f).List().Append(protoreflect.ValueOf("CMD"))
			m.Mutable(f).List().Append(protoreflect.ValueOf("NAME=" + text))
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOf(text))
		case f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOf([]byte(text)))
		default:
			t.Fatalf("the test cannot fill %s", f.FullName())
		}
		texts = append(texts, text)
	}
	return texts
}

// TestSensitiveFieldsAreHidden fails for a new sensitive field, in any kind of record, until
// narrow_fields.go hides the field.
func TestSensitiveFieldsAreHidden(t *testing.T) {
	kinds, found := (&api.Object{}).ProtoReflect().Descriptor().Fields(), 0
	for i := range kinds.Len() {
		o := &api.Object{}
		texts := fillSensitive(t, o.ProtoReflect().Mutable(kinds.Get(i)).Message(), false)
		_, record := Unwrap(o)
		if version, ok := record.(*api.SecretVersion); ok {
			version.Config = true // Only configs have data.
		}
		for role, want := range map[string]bool{"viewer": false, "deployer": true} {
			v := *New().View()
			v.sight = &sight{view: extent{all: true}, logs: extent{all: want}, read: extent{all: want}}
			data, err := proto.Marshal(v.Shown(Wrap(v.sight.redacted(v.db, record).(Record))))
			if err != nil {
				t.Fatal(err)
			}
			for _, text := range texts {
				found++
				if got := strings.Contains(string(data), text); got != want {
					t.Errorf("a %s sees %s in a %s: %t, want %t", role, text, kinds.Get(i).Name(), got, want)
				}
			}
		}
	}
	if found == 0 {
		t.Error("no field is sensitive")
	}
}
