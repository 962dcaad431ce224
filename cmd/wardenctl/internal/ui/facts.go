package ui

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
	"warden/dockerview"
)

// FactsView formats the facts as inspect formats records, with Docker-style names, timestamps in
// place of Unix nanoseconds, null for absent values, and [] for empty lists. New fields of the
// message appear automatically. It returns nil if f is nil.
func FactsView(f *api.Facts) dockerview.Object {
	if f == nil {
		return nil
	}
	return MessageView(f.ProtoReflect())
}

func MessageView(m protoreflect.Message) dockerview.Object {
	o := dockerview.Object{}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		name, isTime := strings.CutSuffix(string(f.Name()), "_ns")
		v := m.Get(f)
		var shown any
		switch {
		case f.IsList() && f.Message() != nil:
			list := make([]dockerview.Object, v.List().Len())
			for i := range list {
				list[i] = MessageView(v.List().Get(i).Message())
			}
			shown = list
		case f.IsList():
			list := make([]any, v.List().Len())
			for i := range list {
				list[i] = v.List().Get(i).Interface()
			}
			shown = list
		case f.Message() != nil && !m.Has(f):
			shown = dockerview.Object(nil)
		case f.Message() != nil:
			shown = MessageView(v.Message())
		case isTime:
			shown = dockerview.Stamp(v.Int())
		default:
			shown = v.Interface()
		}
		o = append(o, dockerview.Member{fieldName(name), shown})
	}
	return o
}

// fieldName converts "unlock_key_id" to "UnlockKeyID".
func fieldName(name string) string {
	var b strings.Builder
	for word := range strings.SplitSeq(name, "_") {
		switch word {
		case "id", "dek":
			b.WriteString(strings.ToUpper(word))
		default:
			b.WriteString(strings.ToUpper(word[:1]) + word[1:])
		}
	}
	return b.String()
}
