package orchestrator

import (
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/internal/state/fieldrule"
)

// Without a scheduler.Needs, a task would be placed on a node of the last release, which ignores
// the new field. Once needsOf asks for that need, exempt the field here.
func TestEachVersionOfAFieldHasANeed(t *testing.T) {
	var walk func(protoreflect.MessageDescriptor)
	walk = func(m protoreflect.MessageDescriptor) {
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			since := fieldrule.Of(f).Since
			if since > warden.OldestVersion && !fieldrule.Is(f, fieldrule.Ignored) {
				t.Errorf("needsOf asks for no node of version %d, which %s needs", since, f.FullName())
			}
			if f.Message() != nil {
				walk(f.Message())
			}
		}
	}
	walk((&api.TaskSpec{}).ProtoReflect().Descriptor())
}
