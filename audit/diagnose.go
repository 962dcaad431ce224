package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"golang.org/x/mod/sumdb/tlog"

	"warden"
	"warden/internal/lazy"
)

// Fault is the kind of a Problem.
type Fault string

// The faults that Verify tells apart.
const (
	Changed     Fault = "changed"     // a line was changed or added
	Dropped     Fault = "dropped"     // lines are missing
	Duplicated  Fault = "duplicated"  // a line appears twice
	Reordered   Fault = "reordered"   // a line is in the wrong place
	Cut         Fault = "cut"         // a line or the export lacks its beginning or end
	Rewritten   Fault = "rewritten"   // records were changed, and later hashes adjusted
	Reformatted Fault = "reformatted" // a line is the same JSON in another spelling
	Untrusted   Fault = "untrusted"   // the key of the last checkpoint is not trusted
	Forked      Fault = "forked"      // two signed histories disagree
	Recovered   Fault = "recovered"   // like Forked, but a recovery lies between the two
	Pruned      Fault = "pruned"      // the records that would link two checkpoints are gone
)

// Problem is the first thing that is wrong with an export.
type Problem struct {
	Fault Fault
	Line  uint64 // from 1; 0 if the problem is not in one line
	// From and To are the first and the last record concerned. Both are 0 if the problem is in a
	// checkpoint or in no particular record.
	From, To uint64
	text     string
}

func problem(f Fault, line, from, to uint64, format string, args ...any) *Problem {
	return &Problem{Fault: f, Line: line, From: from, To: to, text: fmt.Sprintf(format, args...)}
}

// Error returns the line's number and what is wrong. It never quotes the input.
func (p *Problem) Error() string {
	if p.Line == 0 {
		return p.text
	}
	return fmt.Sprintf("line %d: %s", p.Line, p.text)
}

// err gives the problem its code. It returns nil if p is nil.
func (p *Problem) err() error {
	switch {
	case p == nil:
		return nil
	case p.Fault == Untrusted:
		return &warden.Error{Code: warden.CodeUnauthentic, Err: p}
	}
	return &warden.Error{Code: warden.CodeCorrupt, Err: p}
}

// recordsAre returns the subject and the verb of a sentence about a range of records.
func recordsAre(from, to uint64) string {
	if from == to {
		return fmt.Sprintf("record %d is", from)
	}
	return fmt.Sprintf("records %d to %d are", from, to)
}

// here returns a problem in the current line.
func (v *verifier) here(f Fault, from, to uint64, format string, args ...any) *Problem {
	return problem(f, v.lines.number, from, to, format, args...)
}

var headerPattern = lazy.Regexp(`^\{"number":([1-9][0-9]{0,18}),"previous":"([^"]{0,64})",`)

// splitRecord returns the parts of a record's line: its number, the hash of the previous record as
// text, and what follows. number is 0 if the line does not begin like a record.
func splitRecord(line []byte) (number uint64, previous string, rest []byte) {
	m := headerPattern().FindSubmatch(line)
	if m == nil {
		return 0, "", nil
	}
	number, _ = strconv.ParseUint(string(m[1]), 10, 64)
	return number, string(m[2]), line[len(m[0]):]
}

// strayLine explains a line that is neither the next record nor a valid checkpoint. It may read
// further lines.
func (v *verifier) strayLine() *Problem {
	line, want := v.lines.text, v.tree.size+1
	number, previous, rest := splitRecord(line)
	_, wantPrevious, _ := splitRecord(v.header)
	switch {
	case number == 0 && isRespelledRecord(line, want, wantPrevious):
		return v.reformatted(v.lines.number, want)
	case number == 0 && isRespelledCheckpoint(line):
		return v.reformatted(v.lines.number, 0)
	case number == 0:
		return v.garbled()
	case v.latest == nil:
		return v.headless()
	case number == want:
		return v.brokenLink(rest)
	case previous == wantPrevious:
		return v.here(Changed, want, want, "record %d was changed: it has the number %d", want, number)
	case number < want:
		return v.here(Duplicated, number, number, "record %d appears again after record %d", number, v.tree.size)
	}
	return v.gap(number-1, fmt.Sprint("record ", number))
}

func (v *verifier) headless() *Problem {
	return v.here(Cut, 0, 0, "the beginning is missing: an export begins with a checkpoint that holds the tree so far")
}

// unfinishedRepeat explains that an export ends among the records that it repeats. Verify keeps no
// earlier records, so it can compare the two copies only at the last record of the earlier exports.
func (v *verifier) unfinishedRepeat() *Problem {
	return problem(Cut, max(v.latestLine, v.previousLine), v.tree.size+1, v.ahead.size,
		"the export ends after record %d, so it cannot be compared with the earlier exports, which end with record %d", v.tree.size, v.ahead.size)
}

func (v *verifier) reformatted(line, record uint64) *Problem {
	what := "the line"
	if record > 0 {
		what = fmt.Sprint("record ", record)
	}
	return problem(Reformatted, line, record, record, "%s was reformatted, probably by a JSON tool, but the signatures cover the exact bytes", what)
}

// isRespelledRecord reports whether a line looks like the expected record after a tool has printed
// it with other spaces or another order of fields.
func isRespelledRecord(line []byte, number uint64, previous string) bool {
	var fields map[string]any
	return json.Unmarshal(line, &fields) == nil && fields["number"] == float64(number) && fields["previous"] == previous
}

// isRespelledCheckpoint reports whether a line holds a valid checkpoint in another spelling, or as
// a string in a tool's own JSON.
func isRespelledCheckpoint(line []byte) bool {
	var fields map[string]any
	if json.Unmarshal(line, &fields) != nil {
		return false
	}
	for _, value := range fields {
		if text, ok := value.(string); ok && decodeCheckpoint([]byte(text)) != nil {
			return true
		}
	}
	return decodeCheckpoint(line) != nil
}

// isCutShort reports whether a line is only the beginning of a JSON value.
func isCutShort(line []byte) bool {
	return errors.Is(json.NewDecoder(bytes.NewReader(line)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
}

// garbled explains a line that begins like no record and is no valid checkpoint. The next line
// shows whether a record stood there.
func (v *verifier) garbled() *Problem {
	at, want := v.lines.number, v.tree.size+1
	text := bytes.Clone(v.lines.text)
	fault, what := Changed, "was changed"
	if isCutShort(text) {
		fault, what = Cut, "is cut short"
	}
	isCheckpoint := bytes.HasPrefix(text, []byte(`{"c`)) || bytes.Contains(text, []byte(`"key":"warden/`))
	isRecord := bytes.HasPrefix(text, []byte(`{"n`))
	if v.latest == nil {
		switch {
		case len(text) == 1 && v.lines.next() && bytes.ContainsAny(v.lines.text[:1], " \t"):
			// A tool has indented the JSON.
			return v.reformatted(at, 0)
		case isCheckpoint || fault == Cut:
			return problem(fault, at, 0, 0, "the first checkpoint %s", what)
		}
		return problem(Changed, at, 0, 0, "the line is not a checkpoint, so the input is not an export of the audit log or lacks its beginning")
	}
	if v.lines.next() {
		isRecord = !bytes.HasPrefix(v.lines.text, v.header)
		if c, err := ParseCheckpoint(v.lines.text); err == nil {
			isRecord = c.Size >= want
		}
	}
	switch {
	case isRecord && !bytes.HasPrefix(text, []byte(checkpointPrefix)):
		return problem(fault, at, want, want, "record %d %s", want, what)
	case isCheckpoint:
		return problem(fault, at, 0, 0, "the checkpoint after record %d %s", v.tree.size, what)
	}
	return problem(fault, at, 0, 0, "the line after record %d is neither a record nor a checkpoint", v.tree.size)
}

// brokenLink explains a record whose hash of the previous record is wrong. Either that hash or the
// previous record was changed. If only the hash was, the next line vouches for this record with the
// right hash put back. rest is the line after the hash.
func (v *verifier) brokenLink(rest []byte) *Problem {
	at, number := v.lines.number, v.tree.size+1
	_, claimed, _ := splitRecord(v.lines.text)
	mended := tlog.RecordHash(append(bytes.Clone(v.header), rest...))
	this := problem(Changed, at, number, number, "record %d was changed: its hash of the previous record is wrong", number)
	if v.latest.Size == v.tree.size {
		return this // A checkpoint has vouched for the previous record.
	}
	if !v.lines.next() {
		return problem(Changed, at, number-1, number, "record %d or record %d was changed: the two do not fit together", number-1, number)
	}
	_, next, _ := splitRecord(v.lines.text)
	if c, err := ParseCheckpoint(v.lines.text); next == mended.String() || err == nil && c.last == mended {
		return this
	}
	original, _ := tlog.ParseHash(claimed)
	return v.changedPrevious(original)
}

// changedPrevious explains why the last record that was read does not have the hash original.
func (v *verifier) changedPrevious(original tlog.Hash) *Problem {
	number := v.tree.size
	var compact bytes.Buffer
	switch {
	case json.Compact(&compact, v.previous) == nil && tlog.RecordHash(compact.Bytes()) == original:
		return v.reformatted(v.previousLine, number)
	case isCutShort(v.previous):
		return problem(Cut, v.previousLine, number, number, "record %d is cut short", number)
	}
	return problem(Changed, v.previousLine, number, number, "record %d was changed", number)
}

// gap explains why the records up to last did not come before the current line, which holds what.
// It searches the rest of the export for the first of them.
func (v *verifier) gap(last uint64, what string) *Problem {
	at, first := v.lines.number, v.tree.size+1
	for v.lines.next() {
		if bytes.HasPrefix(v.lines.text, v.header) {
			return problem(Reordered, at, first, first, "%s comes before record %d, which is in line %d", what, first, v.lines.number)
		}
		if bytes.HasPrefix(v.lines.text, []byte(checkpointPrefix)) && bytes.Contains(v.lines.text, []byte(`\nexport 0 of `)) {
			break
		}
	}
	return problem(Dropped, at, first, last, "%s missing before this line", recordsAre(first, last))
}

// wrongRoot explains a checkpoint that disagrees with the records, although each record has the
// hash of the record before.
func (v *verifier) wrongRoot(c *Checkpoint) *Problem {
	first := v.latest.Size + 1
	if first > c.Size {
		return v.forked(c.Key.epoch, c, c.Size, c.Size)
	}
	mended := v.before
	if mended.appendLeaf(c.last); mended.Root() == c.Root {
		return v.changedPrevious(c.last)
	}
	return v.here(Rewritten, first, c.Size, "%s not what this checkpoint signs: at least one after line %d was changed, and the hashes in the later records were recomputed",
		recordsAre(first, c.Size), v.latestLine)
}

// forked explains that the export with the checkpoint c and the earlier exports, which ended in
// epoch, disagree at or before the records from and to.
func (v *verifier) forked(epoch uint64, c *Checkpoint, from, to uint64) *Problem {
	if c.Key.epoch > epoch {
		return v.here(Recovered, from, to, "the cluster was recovered (epoch %d) and has lost records up to %d that the earlier export has", c.Key.epoch, to)
	}
	return v.here(Forked, from, to, "two exports disagree about the records up to %d", to)
}
