package main

import (
	"errors"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"warden"
)

// checkedStream refuses to send text that checkText refuses.
type checkedStream struct{ grpc.ClientStream }

// SendMsg sends a message.
func (s checkedStream) SendMsg(m any) error {
	if err := checkText(m); err != nil {
		return err
	}
	return s.ClientStream.SendMsg(m)
}

// checkText refuses a message that contains invalid UTF-8, which protobuf cannot carry. The error
// names the text, but never quotes a key or a value after "=". Errors: CodeInvalid.
func checkText(message any) error {
	m, ok := message.(proto.Message)
	if !ok {
		return nil
	}
	found := errors.New("found")
	var bad string
	if err := protorange.Range(m.ProtoReflect(), func(p protopath.Values) error {
		last := p.Index(-1)
		texts := []any{last.Value.Interface()}
		if last.Step.Kind() == protopath.MapIndexStep {
			texts = append(texts, last.Step.MapIndex().Interface())
		}
		for _, text := range texts {
			if s, ok := text.(string); ok && !utf8.ValidString(s) {
				bad = s
				return found
			}
		}
		return nil
	}); err == nil {
		return nil
	}
	what := "the argument"
	if key, _, ok := strings.Cut(bad, "="); ok && utf8.ValidString(key) {
		what, bad = "the value of", key
	} else if at := secretText.FindStringIndex(bad); at != nil {
		bad = bad[:at[1]]
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s %q is not UTF-8 text", what, warden.Clip(bad)),
		"it probably has another encoding, such as ISO 8859-1: check `locale charmap`, and use a UTF-8 terminal")
}
