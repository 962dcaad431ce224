package settings

import (
	"encoding/csv"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/cmd/wardenctl/internal/opt"
)

// A value converts between texts and a field, or one entry of a list. It skips the checks that
// managers make, so that a wrong flag gets the managers' error. [Normalize] makes them for a file.
type value struct {
	kind   string // the type of the flag
	split  func(text string) ([]string, error)
	parse  func(text string) (protoreflect.Value, error)
	format func(protoreflect.Value) string

	// These replace format and parse where a text does not stand for one entry of the field.
	get func(record proto.Message) []string
	set func(record proto.Message, text string) error
}

// put sets the field at the path, or adds to it if it is a list.
func (v value) put(record proto.Message, path, text string) (err error) {
	if v.set != nil {
		return v.set(record, text)
	}
	entries := []string{text}
	if v.split != nil {
		if entries, err = v.split(text); err != nil {
			return err
		}
	}
	for _, entry := range entries {
		parsed, err := v.parse(entry)
		if err != nil {
			return err
		}
		if m, f := find(record, path, true); f.IsList() {
			m.Mutable(f).List().Append(parsed)
		} else {
			m.Set(f, parsed)
		}
	}
	return nil
}

// valueOf returns the value for a field of type T, which is a scalar or a message.
func valueOf[T any](kind string, parse func(string) (T, error), format func(T) string) value {
	return value{
		kind: kind,
		parse: func(text string) (protoreflect.Value, error) {
			parsed, err := parse(text)
			if m, ok := any(parsed).(proto.Message); ok {
				return protoreflect.ValueOf(m.ProtoReflect()), err
			}
			return protoreflect.ValueOf(parsed), err
		},
		format: func(v protoreflect.Value) string {
			if m, ok := v.Interface().(protoreflect.Message); ok {
				return format(m.Interface().(T))
			}
			return format(v.Interface().(T))
		},
	}
}

// spelled returns the value for a text that parse gives its one spelling.
func spelled(kind string, parse func(string) (string, error)) value {
	return valueOf(kind, parse, func(text string) string { return text })
}

// verbatim returns the value for a text in which even spaces count, such as a path.
func verbatim(kind string) value {
	return spelled(kind, func(text string) (string, error) { return text, nil })
}

// trimmed returns the value for a text that loses the spaces around it.
func trimmed(kind string) value {
	return spelled(kind, func(text string) (string, error) { return strings.TrimSpace(text), nil })
}

func (v value) splitBy(split func(string) ([]string, error)) value {
	v.split = split
	return v
}

func commas(text string) ([]string, error) { return strings.Split(text, ","), nil }

// names is a list with commas, as pflag reads it.
var names = trimmed("stringSlice").splitBy(func(text string) ([]string, error) {
	if text == "" {
		return nil, nil
	}
	return csv.NewReader(strings.NewReader(text)).Read()
})

func lower(text string) string { return strings.ToLower(strings.TrimSpace(text)) }

// oneOf returns the value for words such as "allow|forbid", which stand for the meanings in order.
func oneOf[T comparable](kind string, meanings ...T) value {
	words := strings.Split(kind, "|")
	return valueOf(kind, func(text string) (none T, _ error) {
		if i := slices.Index(words, lower(text)); i >= 0 {
			return meanings[i], nil
		}
		last := len(words) - 1
		return none, fmt.Errorf("want %s or %s", strings.Join(words[:last], ", "), words[last])
	}, func(meaning T) string {
		if i := slices.Index(meanings, meaning); i >= 0 {
			return words[i]
		}
		return fmt.Sprint(meaning) // A newer manager has set it.
	})
}

var (
	allowed   = oneOf("allow|forbid", true, false)
	forbidden = oneOf("allow|forbid", false, true)
	duration  = durationOf(opt.ParseDuration)
)

func durationOf(parse func(string) (time.Duration, error)) value {
	return valueOf("duration", func(text string) (int64, error) {
		d, err := parse(strings.TrimSpace(text))
		return int64(d), err
	}, func(ns int64) string { return formatDuration(time.Duration(ns)) })
}

// formatDuration returns a short and exact text, such as 30d or 1h30m.
func formatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d == 0:
		return "0"
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d%time.Minute == 0:
		return strings.TrimSuffix(d.String(), "0s")
	}
	return d.String()
}

// fixed returns a default that depends on no other setting.
func fixed(text string) func(proto.Message) string { return func(proto.Message) string { return text } }

// of adapts a function of one kind of record.
func of[R proto.Message, T any](f func(R) T) func(proto.Message) T {
	return func(record proto.Message) T { return f(record.(R)) }
}
