package audit

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"warden"
	"warden/api"
)

// Head is the start of a record's line.
type Head struct {
	Number   uint64
	Previous tlog.Hash // the leaf hash of the record before; zero in the first record
	TimeNs   int64
	Index    uint64 // the raft index of the command
}

// Peek reads the start of a record's line and ignores the rest. It does not allocate. Errors:
// CodeCorrupt.
func Peek(line []byte) (Head, error) {
	p := parser{rest: line}
	h, _ := p.head()
	if p.failed {
		return Head{}, warden.Errorf(warden.CodeCorrupt, "reading an audit record", "the line does not start with a number, a hash, a time and an index")
	}
	return h, nil
}

// ParseRecord is the inverse of AppendRecord. line has no line feed. A record has one spelling, so
// ParseRecord accepts a line only if AppendRecord returns the same bytes for the result. The result
// does not refer to line. Errors: CodeTooLarge beyond LineMax; CodeCorrupt.
func ParseRecord(line []byte) (*api.AuditRecord, error) {
	const op = "reading an audit record"
	if len(line) > LineMax {
		return nil, warden.Errorf(warden.CodeTooLarge, op, "the line has %d bytes; the limit is %d", len(line), LineMax)
	}
	p := parser{rest: line}
	r := p.record()
	if p.failed {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "the line departs from the format after %d bytes", len(line)-len(p.rest))
	}
	var buf [1024]byte
	if !bytes.Equal(AppendRecord(buf[:0], r), line) {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "the line is not spelled as Warden writes it")
	}
	return r, nil
}

// parser reads a line from left to right. After the first failure, it consumes nothing more.
type parser struct {
	rest   []byte
	failed bool
}

// has consumes text if it comes next.
func (p *parser) has(text string) bool {
	if p.failed || len(p.rest) < len(text) || string(p.rest[:len(text)]) != text {
		return false
	}
	p.rest = p.rest[len(text):]
	return true
}

// want is like has, but fails if text does not come next.
func (p *parser) want(text string) *parser {
	p.failed = !p.has(text)
	return p
}

func (p *parser) head() (h Head, chained bool) {
	h.Number = p.want(`{"number":`).number()
	const size = (tlog.HashSize + 2) / 3 * 4
	if chained = !p.want(`,"previous":"`).has(`"`); chained && !p.failed {
		var hash [size]byte
		n, err := strictBase64.Decode(hash[:], p.rest[:min(size, len(p.rest))])
		if p.failed = err != nil || n != tlog.HashSize; !p.failed {
			h.Previous, p.rest = tlog.Hash(hash[:n]), p.rest[size:]
		}
		p.want(`"`)
	}
	h.TimeNs = p.want(`,"time":`).time()
	h.Index = p.want(`,"index":`).number()
	return h, chained
}

var strictBase64 = base64.StdEncoding.Strict()

func (p *parser) record() *api.AuditRecord {
	h, chained := p.head()
	r := &api.AuditRecord{Number: h.Number, TimeNs: h.TimeNs, Index: h.Index}
	if chained {
		r.Previous = slices.Clone(h.Previous[:])
	}
	r.ActorKind = p.want(`,"actor":{"kind":`).string()
	r.ActorName = p.want(`,"name":`).string()
	r.ActorId = p.optionalString(`,"id":`)
	r.KeyId = p.optionalString(`,"key":`)
	r.Person = p.optionalString(`,"person":`)
	r.Via = p.want(`}`).optionalString(`,"via":`)
	r.Address = p.optionalString(`,"address":`)
	r.RequestId = p.optionalString(`,"request":`)
	r.Action = p.want(`,"action":`).string()
	r.Code = p.optionalString(`,"code":`)
	r.Count = p.optionalNumber(`,"count":`)
	if p.has(`,"occurred":`) {
		r.OccurredNs = p.time()
	}
	r.Part = p.optionalNumber(`,"part":`)
	r.Parts = p.optionalNumber(`,"parts":`)
	if p.has(`,"objects":[`) {
		for more := true; more; more = p.has(`,`) {
			r.Objects = append(r.Objects, p.object())
		}
		p.want(`]`)
	}
	p.want(`}`)
	return r
}

func (p *parser) object() *api.AuditObject {
	word := p.want(`{"kind":`).string()
	kind := slices.Index(kindWords[:], word)
	if kind < 0 {
		kind, _ = strconv.Atoi(word) // ParseRecord notices a word that is not a number
	}
	o := &api.AuditObject{Kind: api.Kind(kind)}
	o.Id = p.optionalString(`,"id":`)
	o.Name = p.optionalString(`,"name":`)
	if p.has(`,"zones":`) {
		o.Zones = p.strings()
	}
	o.Version = p.optionalNumber(`,"version":`)
	o.Change = p.optionalString(`,"change":`)
	if p.has(`,"fields":{`) {
		for more := true; more; more = p.has(`,`) {
			name := p.string()
			o.Fields = append(o.Fields, &api.AuditField{Name: name, Values: p.want(`:`).strings()})
		}
		p.want(`}`)
	}
	p.want(`}`)
	return o
}

func (p *parser) optionalNumber(member string) uint64 {
	if !p.has(member) {
		return 0
	}
	return p.number()
}

func (p *parser) optionalString(member string) string {
	if !p.has(member) {
		return ""
	}
	return p.string()
}

func (p *parser) number() (n uint64) {
	i := 0
	for ; i < len(p.rest) && p.rest[i]-'0' <= 9; i++ {
		digit := uint64(p.rest[i] - '0')
		p.failed = p.failed || n > (math.MaxUint64-digit)/10
		n = n*10 + digit
	}
	if p.failed = p.failed || i == 0 || i > 1 && p.rest[0] == '0'; !p.failed {
		p.rest = p.rest[i:]
	}
	return n
}

// time reads a quoted time in timeLayout.
func (p *parser) time() int64 {
	if p.want(`"`); p.failed || len(p.rest) < len(timeLayout) {
		p.failed = true
		return 0
	}
	var n [8]int // year, month, day, hour, minute, second and nanosecond
	at := 0
	for i, c := range p.rest[:len(timeLayout)] {
		if timeLayout[i]-'0' <= 9 {
			n[at], p.failed = n[at]*10+int(c-'0'), p.failed || c-'0' > 9
		} else {
			at, p.failed = at+1, p.failed || c != timeLayout[i]
		}
	}
	t := time.Date(n[0], time.Month(n[1]), n[2], n[3], n[4], n[5], n[6], time.UTC)
	// Date turns 30 February into a day in March, and UnixNano wraps around outside its range.
	_, month, day := t.Date()
	if p.failed || int(month) != n[1] || day != n[2] || n[4] > 59 || n[5] > 59 || !time.Unix(0, t.UnixNano()).Equal(t) {
		p.failed = true
		return 0
	}
	p.rest = p.rest[len(timeLayout):]
	p.want(`"`)
	return t.UnixNano()
}

func (p *parser) strings() (list []string) {
	if p.want(`[`).has(`]`) {
		return nil
	}
	for more := true; more; more = p.has(`,`) {
		list = append(list, p.string())
	}
	p.want(`]`)
	return list
}

func (p *parser) string() string {
	quoted, escaped := p.rest, false
	p.want(`"`)
	for i := 1; i < len(quoted) && !p.failed; i++ {
		switch quoted[i] {
		case '\\':
			i, escaped = i+1, true
		case '"':
			p.rest = quoted[i+1:]
			if !escaped {
				return string(quoted[1:i])
			}
			var s string
			p.failed = json.Unmarshal(quoted[:i+1], &s) != nil
			return s
		}
	}
	p.failed = true
	return ""
}
