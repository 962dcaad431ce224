package dockerview

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"warden/internal/safejson"
)

// Member is one field of an Object.
type Member = struct {
	Key   string
	Value any
}

// Object is a JSON object that keeps the order of its members.
type Object []Member

// MarshalJSON encodes the members in order. A nil Object becomes null.
func (o Object) MarshalJSON() ([]byte, error) {
	if o == nil {
		return []byte("null"), nil
	}
	var b bytes.Buffer
	b.WriteByte('{')
	for i, m := range o {
		if i > 0 {
			b.WriteByte(',')
		}
		value, err := JSON(m.Value)
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(&b, "%q:%s", m.Key, value)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

// Plain returns the object as maps, for templates.
func (o Object) Plain() map[string]any {
	out := make(map[string]any, len(o))
	for _, m := range o {
		switch v := m.Value.(type) {
		case Object:
			if v == nil {
				out[m.Key] = nil
				continue
			}
			out[m.Key] = v.Plain()
		case []Object:
			list := make([]any, len(v))
			for i := range v {
				list[i] = v[i].Plain()
			}
			out[m.Key] = list
		default:
			out[m.Key] = v
		}
	}
	return out
}

// JSON returns a value as JSON on one line. "<", ">" and "&" stay as they are. Characters that
// could control a terminal are escaped.
func JSON(v any) (string, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return "", err
	}
	return strings.TrimSuffix(string(safejson.Escape(b.Bytes())), "\n"), nil
}
