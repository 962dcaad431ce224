package signer

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
	"warden/guard"
)

// fields returns one row for each field that is set, and for each item of a list or a map. It works
// by reflection, so that no field can be forgotten. Package guard refuses unknown fields.
func fields(m proto.Message) []row { return fieldsBelow("", m.ProtoReflect()) }

func fieldsBelow(prefix string, m protoreflect.Message) (rows []row) {
	all := m.Descriptor().Fields()
	for i := range all.Len() {
		f := all.Get(i)
		path, v := prefix+strings.TrimSuffix(string(f.Name()), "_ns"), m.Get(f)
		switch {
		case !m.Has(f):
		case f.IsMap():
			var pairs []string
			for k, item := range v.Map().Range {
				pairs = append(pairs, path+"["+quote(k.String())+"]: "+valueText(f.MapValue(), item))
			}
			slices.Sort(pairs)
			for _, pair := range pairs {
				rows = append(rows, plainRow(pair))
			}
		case f.IsList():
			for j := range v.List().Len() {
				text := valueText(f, v.List().Get(j))
				rows = append(rows, row{key: path + ": " + text, text: fmt.Sprintf("%s[%d]: %s", path, j, text)})
			}
		case f.Message() != nil && proto.Size(v.Message().Interface()) > 0 && keyText(v.Message()) == "":
			rows = append(rows, fieldsBelow(path+".", v.Message())...)
		default:
			rows = append(rows, plainRow(path+": "+valueText(f, v)))
		}
	}
	return rows
}

// keyText returns the fingerprint of a message that is a key, and otherwise "".
func keyText(m protoreflect.Message) string {
	switch key := m.Interface().(type) {
	case *api.Signer:
		return Names(key)
	case *api.ZonePublicKey:
		// A key's ID is short enough to be forged, so the whole hash follows.
		return fmt.Sprintf("%s (SHA-256 %s)", guard.KeyID(key), guard.Sum(slices.Concat(key.Sealing, key.Verifying)))
	}
	return ""
}

func valueText(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	switch kind := f.Kind(); {
	case f.Message() != nil:
		if text := keyText(v.Message()); text != "" {
			return text
		}
		var parts []string
		for _, r := range fieldsBelow("", v.Message()) {
			parts = append(parts, r.text)
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case kind == protoreflect.StringKind:
		return quote(v.String())
	case kind == protoreflect.BytesKind:
		return quote(string(v.Bytes()))
	case f.FullName() == "warden.v1.TaskIdentity.on_change":
		return api.OnChange(v.Enum()).IdentityWord()
	case kind == protoreflect.EnumKind && f.Enum().Values().ByNumber(v.Enum()) != nil:
		values := f.Enum().Values()
		common, _ := strings.CutSuffix(string(values.Get(0).Name()), "UNSPECIFIED")
		name := string(values.ByNumber(v.Enum()).Name())
		if name != common {
			name = strings.TrimPrefix(name, common)
		}
		return strings.ToLower(name)
	case kind == protoreflect.Int64Kind && strings.HasSuffix(string(f.Name()), "_ns"):
		return time.Duration(v.Int()).String()
	case kind == protoreflect.Uint32Kind && strings.HasSuffix(string(f.Name()), "mode"):
		return fmt.Sprintf("%#o", v.Uint())
	}
	return v.String()
}

// quote is strconv.Quote, and also escapes the printable characters that leave no mark.
func quote(s string) string {
	const brailleBlank = '\u2800'
	var b strings.Builder
	for _, r := range strconv.Quote(s) {
		if r == brailleBlank || unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector) {
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// contentRows returns the lines of a config. A line follows a bar if all its characters are visible
// and it ends with a line feed. Any other line is quoted, with its ending.
func contentRows(content []byte) (rows []row) {
	harmless := strings.NewReplacer(`"`, "'", `\`, "/")
	for line := range strings.Lines(string(content)) {
		text, ended := strings.CutSuffix(line, "\n")
		if probe := harmless.Replace(text); ended && !strings.HasSuffix(text, " ") && quote(probe) == `"`+probe+`"` {
			rows = append(rows, plainRow("| "+text))
		} else {
			rows = append(rows, plainRow(quote(line)))
		}
	}
	return rows
}
