package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/text/encoding/unicode"
	"pgregory.net/rapid"
)

func testSigner(epoch uint64, seed byte) *Signer {
	s, err := NewSigner("c1", epoch, bytes.Repeat([]byte{seed}, 32))
	if err != nil {
		panic(err)
	}
	return s
}

var signer1, signer2 = testSigner(0, 1), testSigner(0, 2)

func trusting(signers ...*Signer) Options {
	return Options{Trust: func(k Key) bool {
		return slices.ContainsFunc(signers, func(s *Signer) bool { return s.key.text == k.text })
	}}
}

// history is the lines of a log.
type history []string

// grow returns the history with n more records, each of which contains text.
func (h history) grow(n int, text string) history {
	h, tree := slices.Clone(h), h.tree()
	for range n {
		line := fmt.Appendf(appendHeader(nil, &tree), `"action":"%s"}`, text)
		tree.Append(line)
		h = append(h, string(line))
	}
	return h
}

func (h history) tree() (t Tree) {
	for _, line := range h {
		t.Append([]byte(line))
	}
	return t
}

// export returns the lines of an export from a record on, with a checkpoint after every few
// records.
func (h history) export(s *Signer, from, every int) []string {
	e, now := NewExport(s, h[:from-1].tree()), time.Unix(1e9, int64(len(h)))
	out := e.AppendCheckpoint(nil, uint64(len(h)), now)
	for i, line := range h[from-1:] {
		if out = e.AppendRecord(out, []byte(line)); (i+1)%every == 0 || from+i == len(h) {
			out = e.AppendCheckpoint(out, uint64(len(h)), now)
		}
	}
	return strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
}

func file(lines ...[]string) string { return strings.Join(slices.Concat(lines...), "\n") + "\n" }

func problemOf(err error) Problem {
	if p, ok := errors.AsType[*Problem](err); ok {
		return *p
	}
	if err != nil { // Callers treat an empty Fault as success.
		return Problem{Fault: "not a Problem", text: err.Error()}
	}
	return Problem{text: fmt.Sprint(err)}
}

// TestCheckpointIsASignedNote opens a checkpoint as a program without this package would.
func TestCheckpointIsASignedNote(t *testing.T) {
	h := history{}.grow(3, "a")
	var line struct{ Checkpoint, Key string }
	if err := json.Unmarshal([]byte(h.export(signer1, 1, 9)[4]), &line); err != nil {
		t.Fatal(err)
	}
	key, err := note.NewVerifier(line.Key)
	if err != nil {
		t.Fatal(err)
	}
	n, err := note.Open([]byte(line.Checkpoint), note.VerifierList(key))
	tree := h.tree()
	if want := fmt.Sprintf("warden/c1/0\n3\n%s\nexport 1 of 3 at 2001-09-09T01:46:40.000000003Z\nlast %s\n", tree.Root(), tree.Last()); err != nil || n.Text != want {
		t.Errorf("note.Open() = %+v, %v, want the text %q", n, err, want)
	}
}

// TestEverySingleEditIsNamed is the law of the format: after one edit of an export, Verify names
// the place, and has vouched for no record from that place on.
func TestEverySingleEditIsNamed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := history{}.grow(rapid.IntRange(1, 12).Draw(t, "records"), "update service")
		lines := h.export(signer1, rapid.IntRange(1, len(h)).Draw(t, "from"), rapid.IntRange(1, 5).Draw(t, "every"))
		if r, err := Verify(strings.NewReader(file(lines)), trusting(signer1)); err != nil || r.Last.Size != uint64(len(h)) {
			t.Fatalf("Verify(unchanged) = %+v, %v", r, err)
		}
		for range 20 {
			checkEdit(t, lines)
		}
	})
}

func checkEdit(t *rapid.T, original []string) {
	lines := slices.Clone(original)
	i := rapid.IntRange(0, len(lines)-1).Draw(t, "line")
	line := lines[i]
	record, _, _ := splitRecord([]byte(line))
	at := rapid.IntRange(0, len(line)-1).Draw(t, "column")
	char := string([]byte{rapid.Byte().Filter(func(b byte) bool { return b != '\n' && b != '\r' && b != line[at] }).Draw(t, "byte")})
	faults := []Fault{Changed, Cut, Reformatted}
	first, last := i+1, i+1 // the lines that the problem may name
	edit := rapid.SampledFrom([]string{"replace", "insert", "delete", "shorten", "drop", "repeat", "move", "truncate"}).Draw(t, "edit")
	switch edit {
	case "replace":
		lines[i] = line[:at] + char + line[at+1:]
	case "insert":
		lines[i] = line[:at] + char + line[at:]
	case "delete":
		lines[i] = line[:at] + line[at+1:]
	case "shorten":
		lines[i], faults = line[:max(at, 3)], []Fault{Cut}
	case "truncate":
		lines, faults, first = append(lines[:i], line[:at]), []Fault{Cut}, i
		if at < 3 {
			record = 0
		}
	case "drop":
		lines, faults, first = slices.Delete(lines, i, i+1), []Fault{Dropped, Cut}, i
		if record == 0 {
			last = len(lines) // The next checkpoint shows the loss.
		}
	case "repeat":
		to := rapid.IntRange(i+1, len(lines)).Draw(t, "to")
		lines, faults, first, last = slices.Insert(lines, to, line), []Fault{Duplicated}, to+1, to+1
	case "move":
		to := rapid.IntRange(0, len(lines)-1).Filter(func(to int) bool { return to != i }).Draw(t, "to")
		lines = slices.Insert(slices.Delete(lines, i, i+1), to, line)
		first, last = min(i, to)+1, max(i, to)+1
		if faults = []Fault{Reordered, Dropped, Cut}; record != 0 && to > 0 {
			faults = faults[:1]
		}
		if to < i {
			record = 0 // The problem's record is the one that was overtaken.
		}
	}
	r, err := Verify(strings.NewReader(file(lines)), trusting(signer1))
	p := problemOf(err)
	if !slices.Contains(faults, p.Fault) || int(p.Line) < first || int(p.Line) > last || record != 0 && (p.From > record || p.To < record) {
		t.Fatalf("Verify(%s line %d) = %s %d-%d %v, want %v in line %d-%d, record %d\n%s", edit, i+1, p.Fault, p.From, p.To, err, faults, first, last, record, file(lines))
	}
	if record != 0 && edit != "truncate" && p.From != p.To {
		t.Fatalf("Verify(%s record %d) = %v, want only that record named", edit, record, err)
	}
	if record != 0 && edit != "repeat" && r.Last != nil && r.Last.Size >= record {
		t.Fatalf("Verify(%s record %d) vouches for the records up to %d", edit, record, r.Last.Size)
	}
}

// Verify accepts whole, appended and overlapping exports. For a damaged or forged file, it names
// the fault and the range of records that is still proved.
func TestVerify(t *testing.T) {
	h := history{}.grow(12, "a")
	whole := h.export(signer1, 1, 4) // with checkpoints in the lines 1, 6, 11 and 16
	forged := h[:5].grow(7, "b")
	recomputed := slices.Clone(whole)
	copy(recomputed[7:10], forged[5:8])
	recovered := testSigner(1, 3)
	other, _ := NewSigner("c2", 0, make([]byte, 32))
	reformat := func(f func(line string) string) string {
		var out []string
		for _, line := range whole {
			out = append(out, f(line))
		}
		return file(out)
	}
	marshal := func(v any) string { out, _ := json.Marshal(v); return string(out) }
	sorted := func(line string) string {
		var fields map[string]any
		json.Unmarshal([]byte(line), &fields)
		return marshal(fields)
	}
	one, both := trusting(signer1), trusting(signer1, signer2, recovered)
	for _, c := range []struct {
		name, file string
		options    Options
		proved     string
		fault      Fault
		text       string
	}{
		{"whole", file(whole), one, "1-12", "", ""},
		{"from a record on", file(h.export(signer1, 8, 4)), one, "8-12", "", ""},
		{"nothing new", file(h.export(signer1, 13, 4)), one, "13-12", "", ""},
		{"appended", file(h[:5].export(signer1, 1, 4), h.export(signer1, 6, 4)), one, "1-12", "", ""},
		{"resumed between checkpoints", file(whole[:8], h.export(signer1, 7, 4)), one, "1-12", "", ""},
		{"overlapping", file(h[:9].export(signer1, 5, 4), h.export(signer1, 2, 4)), one, "2-12", "", ""},
		{"interrupted in the overlap", file(h[:9].export(signer1, 1, 4), h.export(signer1, 2, 4)[:6], h.export(signer1, 10, 4)), one, "1-9", Cut, "line 19: the export ends after record 5"},
		{"resumed in the overlap", file(h[:9].export(signer1, 4, 4), h.export(signer1, 2, 4)[:7], h.export(signer1, 7, 4)), one, "2-12", "", ""},
		{"another history resumed in the overlap", file(h[:9].export(signer1, 1, 4), forged.export(signer1, 2, 4)[:7], h.export(signer1, 7, 4)), one, "1-9", Changed, "record 6"},
		{"the old key inserts records", file(h[:9].export(signer1, 1, 4), forged.export(signer1, 6, 2)[:4], h.export(signer2, 10, 4)), both, "1-9", Cut, "ends after record 7"},
		{"the old key appends records", file(h.export(signer2, 1, 4), forged.export(signer1, 6, 2)[:1], forged[:7].export(signer1, 6, 2)[1:]), both, "1-12", Cut, "ends after record 7"},
		{"only the overlap is trusted", file(h.export(signer2, 1, 4), h.export(signer1, 6, 2)[:1], h[:7].export(signer1, 6, 2)[1:]), one, "", Cut, "ends after record 7"},
		{"unsigned records in the overlap", file(h[:9].export(signer1, 1, 4), forged.export(signer1, 2, 4)[:7], h.export(signer1, 10, 4)), one, "1-9", Cut, "ends after record 6"},
		{"gap", file(h[:5].export(signer1, 1, 4), h.export(signer1, 8, 4)), one, "1-5", Dropped, "line 9: records 6 to 7 are missing between two exports"},
		{"exports out of order", file(h.export(signer1, 6, 4), h[:5].export(signer1, 1, 4)), one, "6-12", Reordered, "out of order"},
		{"two histories", file(whole, forged.grow(1, "b").export(signer1, 3, 4)), one, "1-12", Forked, "disagree about the records up to 12"},
		{"two clusters", file(whole, h.export(other, 13, 4)), one, "1-12", Forked, "cluster c2 follows"},
		{"recovery", file(whole, h.grow(1, "a").export(recovered, 13, 4)), both, "1-13", "", ""},
		{"recovery with a loss", file(whole, forged.grow(1, "b").export(recovered, 13, 4)), both, "1-12", Recovered, "was recovered (epoch 1)"},
		{"recovery with a shorter log", file(whole, h[:7].export(recovered, 6, 4)), both, "1-12", Recovered, "was recovered (epoch 1)"},
		{"back to an old epoch", file(h[:5].export(recovered, 1, 4), h.export(signer1, 6, 4)), both, "1-5", Reordered, "epoch 0 follows"},
		{"the new key covers the old records", file(h[:5].export(signer1, 1, 4), h.export(signer2, 6, 4)), trusting(signer2), "1-12", "", ""},
		{"the old key does not cover the new", file(h[:5].export(signer1, 1, 4), h.export(signer2, 6, 4)), one, "1-5", Untrusted, "records 6 to 12 are not verified"},
		{"forged with the old key", file(forged.export(signer1, 1, 4)), trusting(signer2), "", Untrusted, "records 1 to 12 are not verified"},
		{"a forged start hides the first records", file(h.export(signer2, 3, 2)[:1], whole[3:]), one, "", Changed, "the export began with key"},
		{"a checkpoint is no start", file(whole[5:]), one, "", Cut, "line 1: the beginning is missing"},
		{"recomputed", file(recomputed), one, "1-4", Rewritten, "line 11: records 5 to 8 are not what this checkpoint signs"},
		{"cut at a checkpoint", file(whole[:11]), one, "1-8", Cut, "records 9 to 12 are missing"},
		{"cut between checkpoints", file(whole[:13]), one, "1-8", Cut, "records 9 to 10 are not verified"},
		{"an added record", file(whole, h.grow(1, "a")[12:]), one, "1-12", Cut, "record 13 is not verified"},
		{"an added line", file(whole[:2], []string{"hello"}, whole[2:]), one, "1-0", Changed, "line 3: the line after record 1 is neither"},
		{"empty", "", one, "", Cut, "empty"},
		{"another file", "root:x:0:0\n", one, "", Changed, "not an export"},
		{"a long line", file(whole[:6]) + strings.Repeat("x", exportLineMax), one, "1-4", Changed, "line 7: the line has more than"},
		{"printed again", reformat(sorted), one, "", Reformatted, "line 1"},
		{"sorted fields", file(whole[:2], []string{sorted(whole[2])}, whole[3:]), one, "1-0", Reformatted, "line 3"},
		{"spaces", file(whole[:2], []string{strings.Replace(whole[2], `n":`, `n": `, 1)}, whole[3:]), one, "1-0", Reformatted, "line 3"},
		{"indented", "{\n  \"checkpoint\": \"\"\n}\n", one, "", Reformatted, "line 1"},
		{"wrapped", reformat(func(line string) string { return marshal(map[string]string{"message": line}) }), one, "", Reformatted, "line 1"},
	} {
		r, err := Verify(strings.NewReader(c.file), c.options)
		proved := ""
		if r.Last != nil {
			proved = fmt.Sprintf("%d-%d", r.First, r.Last.Size)
		}
		if p := problemOf(err); proved != c.proved || p.Fault != c.fault || !strings.Contains(p.Error(), c.text) {
			t.Errorf("Verify(%s) = %q, %s %v, want %q, %s %s", c.name, proved, p.Fault, err, c.proved, c.fault, c.text)
		}
	}
}

// TestEncodingsGiveTheSameResult saves a good and a damaged export as Windows programs do.
func TestEncodingsGiveTheSameResult(t *testing.T) {
	good := file(history{}.grow(6, "größe 😀").export(signer1, 1, 4))
	utf16 := func(order unicode.Endianness, mark unicode.BOMPolicy) func(string) string {
		return func(s string) string {
			s, _ = unicode.UTF16(order, mark).NewEncoder().String(strings.ReplaceAll(s, "\n", "\r\n"))
			return s
		}
	}
	for name, save := range map[string]func(string) string{
		"CRLF":               func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"BOM":                func(s string) string { return "\ufeff" + s },
		"no last line feed":  strings.TrimSpace,
		"an empty last line": func(s string) string { return s + "\r\n" },
		"UTF-16LE":           utf16(unicode.LittleEndian, unicode.UseBOM),
		"UTF-16BE":           utf16(unicode.BigEndian, unicode.UseBOM),
		"UTF-16LE, no BOM":   utf16(unicode.LittleEndian, unicode.IgnoreBOM),
		"UTF-16BE, no BOM":   utf16(unicode.BigEndian, unicode.IgnoreBOM),
	} {
		for text, want := range map[string]string{good: "<nil>", strings.Replace(good, "ö", "o", 1): "line 2: record 1 was changed"} {
			if _, err := Verify(iotest.OneByteReader(strings.NewReader(save(text))), trusting(signer1)); fmt.Sprint(err) != want {
				t.Errorf("Verify(%s) = %v, want %s", name, err, want)
			}
		}
	}
}

func TestFailedReadIsNoVerdict(t *testing.T) {
	text := file(history{}.grow(6, "a").export(signer1, 1, 4))
	_, err := Verify(io.MultiReader(strings.NewReader(text[:len(text)/2]), iotest.ErrReader(io.ErrClosedPipe)), trusting(signer1))
	if err != io.ErrClosedPipe {
		t.Errorf("Verify(a reader that fails) = %v, want the reader's error", err)
	}
}

// Extends accepts an export that continues a kept checkpoint of 8 records. Otherwise it says
// whether the log was pruned, forked or recovered.
func TestExtends(t *testing.T) {
	h := history{}.grow(12, "a")
	forged, recovered := h[:5].grow(7, "b"), testSigner(1, 3)
	for _, c := range []struct {
		name   string
		keptBy *Signer
		now    []string
		want   Fault
	}{
		{"the same", signer1, h[:8].export(signer1, 1, 5), ""},
		{"longer, with a new key", signer1, h.export(signer2, 1, 5), ""},
		{"pruned up to the checkpoint", signer1, h.export(signer1, 9, 5), ""},
		{"pruned past it", signer1, h.export(signer1, 10, 5), Pruned},
		{"rewritten", signer1, forged.export(signer1, 1, 5), Forked},
		{"rewritten and pruned", signer1, forged.export(signer1, 9, 5), Forked},
		{"shorter", signer1, h[:7].export(signer1, 1, 5), Forked},
		{"recovered", signer1, h.export(recovered, 1, 5), ""},
		{"recovered with a loss", signer1, forged.export(recovered, 1, 5), Recovered},
		{"left behind", recovered, h.export(signer1, 1, 5), Forked},
	} {
		o := trusting(signer1, signer2, recovered)
		o.Kept, _ = ParseCheckpoint([]byte(h[:8].export(c.keptBy, 1, 8)[9]))
		r, err := Verify(strings.NewReader(file(c.now)), o)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Extends(); problemOf(err).Fault != c.want {
			t.Errorf("Extends(%s) = %v, want the fault %q", c.name, err, c.want)
		}
	}
}

// TestSplicedExportsHaveOneHistory is the law of appended exports. The holder of the key splices
// pieces of two histories. If Verify succeeds, all records belong to the history of the result, and
// only the true history extends the kept checkpoint.
func TestSplicedExportsHaveOneHistory(t *testing.T) {
	h := history{}.grow(4, "a")
	forged := h[:1].grow(3, "b")
	kept, _ := ParseCheckpoint([]byte(h[:2].export(signer1, 1, 2)[3]))
	var pieces [][]string
	for _, of := range []history{h, forged} {
		for _, from := range []int{1, 3, 5} {
			lines := of.export(signer1, from, 2)
			for end := 1; end <= len(lines); end += 3 {
				pieces = append(pieces, lines[:end])
			}
		}
	}
	o := trusting(signer1)
	o.Kept = kept
	var extending, refuted int // verified files, by the verdict of Extends
	for _, a := range pieces {
		for _, b := range pieces {
			for _, last := range []history{h, forged} {
				text := file(a, b, last.export(signer1, 5, 2))
				r, err := Verify(strings.NewReader(text), o)
				if err != nil {
					continue
				}
				switch isTrue := slices.Equal(last, h); {
				case r.Extends() != nil:
					refuted++
				case isTrue:
					extending++
				default:
					t.Fatalf("Extends(a rewritten log) = nil\n%s", text)
				}
				for line := range strings.Lines(text) {
					if number, _, _ := splitRecord([]byte(line)); number > 0 && line != last[number-1]+"\n" {
						t.Fatalf("Verify(record %d of another history) = nil\n%s", number, text)
					}
				}
			}
		}
	}
	if extending == 0 || refuted == 0 {
		t.Errorf("%d verified files extend the checkpoint and %d do not, want some of each", extending, refuted)
	}
}

// BenchmarkVerify verifies records of 450 bytes, with a checkpoint after every 500.
//
// Limit: the SHA-256 sum of each line.
func BenchmarkVerify(b *testing.B) {
	const records = 100_000
	text := file(history{}.grow(records, strings.Repeat("x", 363)).export(signer1, 1, 500))
	b.SetBytes(int64(len(text)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Verify(strings.NewReader(text), trusting(signer1)); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.N)*records/b.Elapsed().Seconds(), "records/s")
}
