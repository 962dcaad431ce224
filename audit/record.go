package audit

import (
	"encoding/base64"
	"strconv"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"warden/api"
)

// This file fixes the bytes of a record for apply version 7. Every manager hashes these bytes, so
// they must not depend on a library's choices. A change needs a new apply version.
// testdata/records.jsonl holds examples.

// timeLayout is RFC 3339 with a fixed width, so that times sort as text.
const timeLayout = "2006-01-02T15:04:05.000000000Z"

// kindWords has the spelling of each api.Kind. Any other kind is spelled as its number.
var kindWords = [...]string{"", "cluster", "node", "tombstone", "zone", "token", "service", "task", "secret", "secret version",
	"exposure", "network", "address block", "config", "config version", "volume", "operator"}

// AppendRecord appends the record's line, without a line feed, to dst. The line is one JSON object
// in printable ASCII for any record. It starts with the members "number", "previous", "time" and
// "index", and always has "actor" and "action". Other members are left out if they are empty. A
// byte that is not UTF-8 becomes U+FFFD. AppendRecord does not limit the length; see Split.
func AppendRecord(dst []byte, r *api.AuditRecord) []byte {
	b := strconv.AppendUint(append(dst, `{"number":`...), r.GetNumber(), 10)
	b = base64.StdEncoding.AppendEncode(append(b, `,"previous":"`...), r.GetPrevious())
	b = appendTime(append(b, `","time":`...), r.GetTimeNs())
	b = strconv.AppendUint(append(b, `,"index":`...), r.GetIndex(), 10)
	b = appendString(append(b, `,"actor":{"kind":`...), r.GetActorKind())
	b = appendString(append(b, `,"name":`...), r.GetActorName())
	b = optionalString(b, `,"id":`, r.GetActorId())
	b = optionalString(b, `,"key":`, r.GetKeyId())
	b = optionalString(b, `,"person":`, r.GetPerson()) // from apply version 13 on
	b = optionalString(append(b, '}'), `,"via":`, r.GetVia())
	b = optionalString(b, `,"address":`, r.GetAddress())
	b = optionalString(b, `,"request":`, r.GetRequestId())
	b = appendString(append(b, `,"action":`...), r.GetAction())
	b = optionalString(b, `,"code":`, r.GetCode())
	b = optionalNumber(b, `,"count":`, r.GetCount())
	if r.GetOccurredNs() != 0 {
		b = appendTime(append(b, `,"occurred":`...), r.GetOccurredNs())
	}
	b = optionalNumber(b, `,"part":`, r.GetPart())
	b = optionalNumber(b, `,"parts":`, r.GetParts())
	if len(r.GetObjects()) > 0 {
		b = append(b, `,"objects":[`...)
		for _, o := range r.GetObjects() {
			b = append(appendObject(b, o), ',')
		}
		b[len(b)-1] = ']'
	}
	return append(b, '}')
}

func appendObject(b []byte, o *api.AuditObject) []byte {
	b = append(b, `{"kind":"`...)
	if k := o.GetKind(); k >= 0 && int(k) < len(kindWords) {
		b = append(b, kindWords[k]...)
	} else {
		b = strconv.AppendInt(b, int64(k), 10)
	}
	b = optionalString(append(b, '"'), `,"id":`, o.GetId())
	b = optionalString(b, `,"name":`, o.GetName())
	if len(o.GetZones()) > 0 {
		b = appendStrings(append(b, `,"zones":`...), o.GetZones())
	}
	b = optionalNumber(b, `,"version":`, o.GetVersion())
	b = optionalString(b, `,"change":`, o.GetChange())
	if len(o.GetFields()) > 0 {
		b = append(b, `,"fields":{`...)
		for _, f := range o.GetFields() {
			b = append(appendString(b, f.GetName()), ':')
			b = append(appendStrings(b, f.GetValues()), ',')
		}
		b[len(b)-1] = '}'
	}
	return append(b, '}')
}

func appendTime(b []byte, ns int64) []byte {
	return append(time.Unix(0, ns).UTC().AppendFormat(append(b, '"'), timeLayout), '"')
}

func optionalNumber(b []byte, member string, n uint64) []byte {
	if n == 0 {
		return b
	}
	return strconv.AppendUint(append(b, member...), n, 10)
}

func optionalString(b []byte, member, s string) []byte {
	if s == "" {
		return b
	}
	return appendString(append(b, member...), s)
}

func appendStrings(b []byte, list []string) []byte {
	b = append(b, '[')
	for i, s := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(b, s)
	}
	return append(b, ']')
}

// appendString escapes everything but printable ASCII. No text can then control a terminal, end a
// line or reorder its neighbours, and a line survives tools that change the encoding.
func appendString(b []byte, s string) []byte {
	b = append(b, '"')
	plain := 0 // s[plain:i] needs no escape and is not yet in b
	for i := 0; i < len(s); {
		if c := s[i]; c >= ' ' && c <= '~' && c != '"' && c != '\\' {
			i++
			continue
		}
		r, size := utf8.DecodeRuneInString(s[i:])
		if b = append(b, s[plain:i]...); r == '"' || r == '\\' {
			b = append(b, '\\', byte(r))
		} else {
			b = appendEscape(b, r)
		}
		i += size
		plain = i
	}
	return append(append(b, s[plain:]...), '"')
}

func appendEscape(b []byte, r rune) []byte {
	if r > 0xffff {
		high, low := utf16.EncodeRune(r)
		return appendEscape(appendEscape(b, high), low)
	}
	const hex = "0123456789abcdef"
	return append(b, '\\', 'u', hex[r>>12], hex[r>>8&15], hex[r>>4&15], hex[r&15])
}
