package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
)

// exampleRecords returns the records whose lines are in testdata/records.jsonl.
func exampleRecords() []*api.AuditRecord {
	previous := bytes.Repeat([]byte{0xfb}, 32)
	kinds := &api.AuditRecord{Number: 4, Previous: previous, TimeNs: math.MinInt64}
	for kind := range api.Kind(19) {
		kinds.Objects = append(kinds.Objects, &api.AuditObject{Kind: kind - 1})
	}
	return []*api.AuditRecord{
		{Number: 1},
		{Number: 2, Previous: previous, TimeNs: 1_800_000_000_000_000_100, Index: 9, ActorKind: "operator", ActorName: "alice", ActorId: "id", KeyId: "key",
			Via: "m1", Address: "2001:db8::1", RequestId: "r#1", Action: "update service", Code: "denied", Count: 3, OccurredNs: 1_799_999_999_000_000_000, Part: 1, Parts: 2,
			Objects: []*api.AuditObject{{Kind: api.Kind_KIND_SERVICE, Id: "s", Name: "web", Zones: []string{"prod", "test"}, Version: 7, Change: "update",
				Fields: []*api.AuditField{{Name: "image", Values: []string{"nginx:2"}}, {Name: "old_secrets"}, {Name: "variables", Values: []string{"A", ""}}}}}},
		{Number: math.MaxUint64, Previous: previous, TimeNs: math.MaxInt64, ActorName: "\"\\/<&>\n\r\t\x00\x1b[2J\x7f\u0085 é \u202e \u2028 \U0001f600 \xff\xc0\x80 \xed\xa0\x80"},
		kinds,
	}
}

// TestRecordBytes holds the format of apply version 7. Never change the file: managers of different
// releases must write the same bytes.
func TestRecordBytes(t *testing.T) {
	var got []byte
	for _, r := range exampleRecords() {
		got = append(AppendRecord(got, r), '\n')
	}
	if want, err := os.ReadFile("testdata/records.jsonl"); err != nil || !bytes.Equal(got, want) {
		t.Errorf("AppendRecord wrote\n%s\nwant\n%s%v", got, want, err)
	}
}

func drawRecord(t *rapid.T, text *rapid.Generator[string]) *api.AuditRecord {
	s := func() string { return text.Draw(t, "text") }
	n := func() uint64 { return rapid.Uint64().Draw(t, "number") }
	list := func() []string { return rapid.SliceOfN(text, 0, 12).Draw(t, "list") }
	r := &api.AuditRecord{Number: n(), Index: n(), TimeNs: rapid.Int64().Draw(t, "time"), ActorKind: s(), ActorName: s(), ActorId: s(), KeyId: s(), Via: s(),
		Address: s(), RequestId: s(), Action: s(), Code: s(), Count: n(), OccurredNs: rapid.Int64().Draw(t, "occurred")}
	if rapid.Bool().Draw(t, "chained") {
		r.Previous = rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "previous")
	}
	for i := range rapid.IntRange(0, 4).Draw(t, "objects") {
		o := &api.AuditObject{Kind: api.Kind(rapid.Int32().Draw(t, "kind")), Id: fmt.Sprint(i), Name: s(), Zones: list(), Version: n(), Change: s()}
		for j := range rapid.IntRange(0, 3).Draw(t, "fields") {
			o.Fields = append(o.Fields, &api.AuditField{Name: fmt.Sprint(j, s()), Values: list()})
		}
		r.Objects = append(r.Objects, o)
	}
	return r
}

// Every record becomes a line of JSON in printable ASCII, which ParseRecord and Peek can read. A
// record whose texts are valid UTF-8 comes back unchanged.
func TestRecordRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		valid := rapid.Bool().Draw(t, "valid")
		text := rapid.StringN(0, 12, -1)
		if !valid {
			text = rapid.Map(rapid.SliceOfN(rapid.Byte(), 0, 12), func(b []byte) string { return string(b) })
		}
		r := drawRecord(t, text)
		line := AppendRecord(nil, r)
		var plain struct{ Action string }
		if err := json.Unmarshal(line, &plain); err != nil || plain.Action != string([]rune(r.Action)) {
			t.Fatalf("json.Unmarshal(%s) = %+v, %v", line, plain, err)
		}
		if bytes.ContainsFunc(line, func(c rune) bool { return c < ' ' || c > '~' }) {
			t.Fatalf("the line %q is not printable ASCII", line)
		}
		if got, err := ParseRecord(line); err != nil || valid && !proto.Equal(got, r) {
			t.Fatalf("ParseRecord(%s) = %v, %v, want %v", line, got, err, r)
		}
		want := Head{Number: r.Number, TimeNs: r.TimeNs, Index: r.Index}
		copy(want.Previous[:], r.Previous)
		if got, err := Peek(line); err != nil || got != want {
			t.Fatalf("Peek(%s) = %v, %v, want %v", line, got, err, want)
		}
	})
}

// ParseRecord refuses a line that is cut, too long, or spelled otherwise than AppendRecord would
// spell it. Peek does not allocate.
func TestParseRecordRefuses(t *testing.T) {
	good := string(AppendRecord(nil, exampleRecords()[1]))
	bad := []string{good + "\n", good + "\r", " " + good, good + good}
	for i := range good {
		bad = append(bad, good[:i])
	}
	for _, edit := range [][2]string{{`:2,`, `:02,`}, {`:2,`, `:18446744073709551616,`}, {`"count":3`, `"count":0`}, {`alice`, `\u0061lice`}, {`alice`, "é"},
		{`"service"`, `"6"`}, {`"service"`, `"pod"`}, {`2027-01-15`, `2027-02-30`}, {`2027`, `9999`}, {`T08`, `T24`}, {`s=`, `t=`}, {`,"via"`, `,"x":1,"via"`}} {
		bad = append(bad, strings.Replace(good, edit[0], edit[1], 1))
	}
	for _, line := range bad {
		if r, err := ParseRecord([]byte(line)); warden.CodeOf(err) != warden.CodeCorrupt {
			t.Errorf("ParseRecord(%s) = %v, %v, want [corrupt]", line, r, err)
		}
	}
	if _, err := ParseRecord(make([]byte, LineMax+1)); warden.CodeOf(err) != warden.CodeTooLarge {
		t.Errorf("ParseRecord(a line that is too long) = %v, want [too-large]", err)
	}
	line := []byte(good)
	if n := testing.AllocsPerRun(10, func() { Peek(line) }); n != 0 {
		t.Errorf("Peek allocates %v times, want 0", n)
	}
}

// TestSplit: every part fits into a line, and the parts together hold every zone and value, in
// order. A text that was shortened says so.
func TestSplit(t *testing.T) {
	contents := func(records ...*api.AuditRecord) (all []string) {
		for _, r := range records {
			for _, o := range r.Objects {
				for _, zone := range o.Zones {
					all = append(all, o.Id+" zone "+zone)
				}
				for _, f := range o.Fields {
					for _, value := range f.Values {
						all = append(all, o.Id+" "+f.Name[:1]+" "+value)
					}
				}
			}
		}
		return all
	}
	text := rapid.Custom(func(t *rapid.T) string {
		return strings.Repeat(rapid.SampledFrom([]string{"\x00", "\x00", "a", "€"}).Draw(t, "character"), rapid.SampledFrom([]int{valueMax, valueMax + 1, nameMax, 1}).Draw(t, "length"))
	})
	rapid.Check(t, func(t *rapid.T) {
		r := drawRecord(t, text)
		want := contents(r)
		parts := Split(r)
		for i, part := range parts {
			part.Number, part.Previous = math.MaxUint64, make([]byte, 32)
			if _, err := ParseRecord(AppendRecord(nil, part)); err != nil {
				t.Fatal(err)
			}
			if len(parts) > 1 && (part.Part != uint64(i+1) || part.Parts != uint64(len(parts)) || part.Action != r.Action) {
				t.Fatalf("result %d of %d is part %d of %d", i+1, len(parts), part.Part, part.Parts)
			}
		}
		if !slices.EqualFunc(contents(parts...), want, func(got, want string) bool {
			start, shortened := strings.CutSuffix(got, cutMark)
			return got == want || shortened && strings.HasPrefix(want, start)
		}) {
			t.Fatalf("the %d parts do not hold the values of the record", len(parts))
		}
	})
}

func BenchmarkRecord(b *testing.B) {
	r := exampleRecords()[1]
	line := AppendRecord(nil, r)
	for name, f := range map[string]func(){"append": func() { AppendRecord(line[:0], r) }, "peek": func() { Peek(line) }, "parse": func() { ParseRecord(line) }} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				f()
			}
		})
	}
}
