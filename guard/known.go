package guard

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
)

// checkKnown refuses a message with a field or an enum value that this build does not know. Such a
// field may restrict something, so a node must not ignore the field. A signer cannot be shown it.
// Errors: CodeUnsupported.
func checkKnown(m proto.Message) error {
	if name := unknownIn(m.ProtoReflect()); name != "" {
		return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "%s has a setting that this version of Warden does not know", name),
			"upgrade the zone's nodes and the managers first, and the signers' wardenctl last")
	}
	return nil
}

// unknownIn returns the name of a message in m that has something unknown, or "".
func unknownIn(m protoreflect.Message) (name protoreflect.Name) {
	if len(m.GetUnknown()) > 0 {
		return m.Descriptor().Name()
	}
	known := func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() != nil:
			name = unknownIn(v.Message())
		case f.Enum() != nil && f.Enum().Values().ByNumber(v.Enum()) == nil:
			name = m.Descriptor().Name()
		}
		return name == ""
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsMap():
			v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool { return known(f.MapValue(), v) })
		case f.IsList():
			for i := range v.List().Len() {
				if !known(f, v.List().Get(i)) {
					break
				}
			}
		default:
			known(f, v)
		}
		return name == ""
	})
	return name
}
