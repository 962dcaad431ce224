package audit

import (
	"unicode/utf8"

	"warden/api"
)

// LineMax is the greatest length of a record's line in bytes, without the line feed.
const LineMax = 64 << 10

// The sizes below are part of the format, because they decide where a record is split. An escape
// makes a text at most 6 times as long.
const (
	nameMax  = 300  // bytes of a text that is not the value of a field
	valueMax = 1024 // bytes of a value of a field
	// objectsMax is the room for the objects of one line. The rest is for the 9 texts and the
	// numbers before them. A person is a tenth text, and fits because a command's request ID is
	// short.
	objectsMax = LineMax - 17<<10
	// listsMax is the room for the zones and fields of one object. The rest is for its 3 texts.
	listsMax = objectsMax - 6<<10
)

// cutMark ends a text that was too long.
const cutMark = "...[cut]"

// Split returns records that together say what r says, and whose lines fit into LineMax whatever
// their Number and Previous are. Usually the only result is r. Otherwise each result has some of
// the objects, and Part and Parts are set. An object with very long lists appears several times,
// each time with a share of the lists. Split shortens each overlong text in r and ends it with
// "...[cut]". It modifies r, its objects and their fields, but no slice of strings.
func Split(r *api.AuditRecord) []*api.AuditRecord {
	size := 0 // an upper bound for the encoded objects
	for _, s := range []*string{&r.ActorKind, &r.ActorName, &r.ActorId, &r.KeyId, &r.Via, &r.Address, &r.RequestId, &r.Action, &r.Code, &r.Person} {
		*s = cut(*s, nameMax)
	}
	for _, o := range r.Objects {
		o.Id, o.Name, o.Change = cut(o.Id, nameMax), cut(o.Name, nameMax), cut(o.Change, nameMax)
		size += 128 + 6*(len(o.Id)+len(o.Name)+len(o.Change)) + cutAll(&o.Zones, nameMax)
		for _, f := range o.Fields {
			f.Name = cut(f.Name, nameMax)
			size += 6 + 6*len(f.Name) + cutAll(&f.Values, valueMax)
		}
	}
	if size <= objectsMax {
		return []*api.AuditRecord{r}
	}
	var parts []*api.AuditRecord
	var buf []byte
	room := 0
	for _, whole := range r.Objects {
		for _, o := range splitObject(whole) {
			if buf = appendObject(buf[:0], o); len(buf) >= room {
				part := api.Shallow(r)
				part.Objects = nil
				parts, room = append(parts, part), objectsMax
			}
			last := parts[len(parts)-1]
			last.Objects, room = append(last.Objects, o), room-len(buf)-1
		}
	}
	if len(parts) > 1 {
		for i, part := range parts {
			part.Part, part.Parts = uint64(i+1), uint64(len(parts))
		}
	}
	return parts
}

// splitObject returns copies of the object among which its zones and fields are shared out.
func splitObject(whole *api.AuditObject) (pieces []*api.AuditObject) {
	var o *api.AuditObject
	var buf []byte
	room := -1
	// take makes room for the texts in o, which it replaces with a new piece if necessary.
	take := func(texts ...string) {
		if buf = appendStrings(buf[:0], texts); len(buf)+2 > room {
			o = &api.AuditObject{Kind: whole.Kind, Id: whole.Id, Name: whole.Name, Version: whole.Version, Change: whole.Change}
			pieces, room = append(pieces, o), listsMax
		}
		room -= len(buf) + 2
	}
	take()
	for _, zone := range whole.Zones {
		take(zone)
		o.Zones = append(o.Zones, zone)
	}
	for _, f := range whole.Fields {
		if len(f.Values) == 0 {
			take(f.Name)
			o.Fields = append(o.Fields, f)
		}
		for i, value := range f.Values {
			if take(f.Name, value); i == 0 || len(o.Fields) == 0 {
				o.Fields = append(o.Fields, &api.AuditField{Name: f.Name})
			}
			last := o.Fields[len(o.Fields)-1]
			last.Values = append(last.Values, value)
		}
	}
	return pieces
}

// cutAll replaces the list with a shortened copy if a text in it is too long. It returns an upper
// bound for the size of the encoded list.
func cutAll(list *[]string, most int) (size int) {
	copied := false
	for i, s := range *list {
		if len(s) > most {
			if !copied {
				*list, copied = append([]string(nil), *list...), true
			}
			(*list)[i] = cut(s, most)
		}
		size += 3 + 6*min(len(s), most)
	}
	return size
}

func cut(s string, most int) string {
	if len(s) <= most {
		return s
	}
	n := most - len(cutMark)
	for back := 0; back < utf8.UTFMax-1 && !utf8.RuneStart(s[n]); back++ {
		n--
	}
	return s[:n] + cutMark
}
