package orchestrator

import (
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/internal/state/fieldrule"
)

// Without a need, a task would be placed on an older node, which ignores the new field.
func TestEachVersionOfAFieldHasANeed(t *testing.T) {
	var walk func(protoreflect.MessageDescriptor)
	walk = func(m protoreflect.MessageDescriptor) {
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			since := fieldrule.Of(f).Since
			if since > warden.ProgramsVersion && versionNeeds[since] == 0 && !fieldrule.Is(f, fieldrule.Ignored) {
				t.Errorf("versionNeeds lacks version %d, which %s needs", since, f.FullName())
			}
			if f.Message() != nil {
				walk(f.Message())
			}
		}
	}
	walk((&api.TaskSpec{}).ProtoReflect().Descriptor())
}
