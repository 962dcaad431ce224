// Package fieldrule returns the rules that stand beside the fields in api/*.proto. The file
// api/field_rules.proto explains them, and `make generate` writes table.go from them.
//
// A field without a rule has no word. Code must therefore test for the word that allows an action,
// so that a missing rule denies it.
package fieldrule

import (
	"iter"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
)

// Words is a set of the words of a rule.
type Words uint16

// These are the words.
const (
	Public Words = 1 << iota
	Private
	Sensitive
	Global
	Signed
	Checked
	Obeyed
	Ignored
	Audited
	Unaudited
	Replaces
	Stays
	Uninspected
)

// Rule holds what the definition of a field says about it. What it does not say is zero.
type Rule struct {
	words  Words
	Since  uint32
	Place  float64
	Docker string
}

// Of returns the rule of a field. It does not allocate.
func Of(f protoreflect.FieldDescriptor) Rule { return ruleOf(string(f.FullName())) }

// Is reports whether the field has one of the words.
func Is(f protoreflect.FieldDescriptor, words Words) bool { return Of(f).words&words != 0 }

// Newer returns the fields that are set in a spec, at any depth, and that the apply version does
// not know. It leaves out the fields up to warden.ProgramsVersion, which are judged by their
// values.
func Newer(spec proto.Message, version uint32) (found []protoreflect.FieldDescriptor) {
	m := spec.ProtoReflect()
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case !m.Has(f):
		case Of(f).Since > max(version, warden.ProgramsVersion):
			found = append(found, f)
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			for list, j := m.Get(f).List(), 0; j < list.Len(); j++ {
				found = append(found, Newer(list.Get(j).Message().Interface(), version)...)
			}
		default:
			found = append(found, Newer(m.Get(f).Message().Interface(), version)...)
		}
	}
	return found
}

// DockerFields yields each field of a spec's type that names a field of Docker's spec: its path,
// such as "task.container.user", and Docker's path. Outer fields come first.
func DockerFields(spec proto.Message) iter.Seq2[string, string] {
	type level struct {
		prefix string
		fields protoreflect.FieldDescriptors
	}
	return func(yield func(path, docker string) bool) {
		for queue := []level{{"", spec.ProtoReflect().Descriptor().Fields()}}; len(queue) > 0; queue = queue[1:] {
			for i := range queue[0].fields.Len() {
				f := queue[0].fields.Get(i)
				path, docker := queue[0].prefix+string(f.Name()), Of(f).Docker
				if docker != "" && !yield(path, docker) {
					return
				}
				if f.Message() != nil && f.HasPresence() {
					queue = append(queue, level{path + ".", f.Message().Fields()})
				}
			}
		}
	}
}
