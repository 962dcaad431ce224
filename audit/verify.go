package audit

import (
	"bytes"
	"encoding/base64"
	"io"
	"strconv"

	"golang.org/x/mod/sumdb/tlog"
)

// Options tell Verify what the auditor knows.
type Options struct {
	// Trust reports whether a key's checkpoints count as proof. A checkpoint of another key only
	// helps to locate a problem. Nothing in an export can make a key trusted, because a removed
	// manager could write the same with the key that it knows.
	Trust func(Key) bool
	// Kept, if not nil, is a checkpoint from an earlier verification. See Result.Extends.
	Kept *Checkpoint
	// Record, if not nil, gets each record, and again for each export that repeats the record. The
	// records are proved only once Verify has succeeded. line is valid only during the call.
	Record func(number uint64, line []byte)
}

// Result says what Verify has proved, also if it found a problem further on.
type Result struct {
	// The records from First to Last.Size are those that a trusted key has signed.
	First uint64
	Last  *Checkpoint // nil if nothing was proved

	kept     *Checkpoint
	keptRoot tlog.Hash // the root at the size of kept; zero if the export does not pass that size
}

// Verify checks an export, or several exports that were appended to each other. Each export must
// begin at or before the record that follows the previous export. An export that repeats records
// must reach the last record before it, or the next export must continue where it has stopped.
// Verify stops at the first problem. Its memory does not depend on the length of the input.
//
// Errors: the error of r, or a *Problem with CodeCorrupt. If only the key is not trusted, the code
// is CodeUnauthentic.
func Verify(r io.Reader, o Options) (Result, error) {
	v := &verifier{lines: newLines(r), trust: o.Trust, result: Result{kept: o.Kept}}
	var p *Problem
	for p == nil && v.lines.next() {
		if v.header = appendHeader(v.header[:0], &v.tree); v.latest != nil && bytes.HasPrefix(v.lines.text, v.header) {
			if p = v.record(); o.Record != nil {
				o.Record(v.tree.size, v.previous)
			}
		} else if c, err := ParseCheckpoint(v.lines.text); err != nil {
			p = v.strayLine()
		} else if c.Serial == 0 {
			p = v.start(c)
		} else {
			p = v.checkpoint(c)
		}
	}
	if err := v.lines.err(); err != nil {
		return v.result, err
	}
	if p == nil {
		p = v.end()
	}
	return v.result, p.err()
}

// verifier is the state of Verify. This file has the checks, and diagnose.go finds the cause when
// one of them fails.
type verifier struct {
	lines  *lines
	trust  func(Key) bool
	result Result

	tree   Tree   // up to the last record that was read
	header []byte // how the line of the next record must begin
	// The last record that was read, its line, and the tree without that record.
	previous     []byte
	previousLine uint64
	before       Tree

	first, latest *Checkpoint // of the current export
	latestLine    uint64
	// While an export repeats records of the previous ones, ahead is the tree of those exports, and
	// aheadEpoch is their last epoch. Otherwise ahead is empty. The repeated records, and a kept
	// checkpoint among them, prove nothing until tree has grown into ahead.
	ahead      Tree
	aheadEpoch uint64
	repeatFrom uint64 // the first repeated record
}

// appendHeader appends the beginning of the line of the record that follows t.
func appendHeader(dst []byte, t *Tree) []byte {
	dst = append(strconv.AppendUint(append(dst, `{"number":`...), t.size+1, 10), `,"previous":"`...)
	if t.size > 0 {
		dst = base64.StdEncoding.AppendEncode(dst, t.last[:])
	}
	return append(dst, `",`...)
}

// record takes a line that has the expected number, and the hash of the previous record.
func (v *verifier) record() *Problem {
	v.previous, v.previousLine = append(v.previous[:0], v.lines.text...), v.lines.number
	v.before.set(&v.tree)
	v.tree.Append(v.lines.text)
	v.passKept()
	if v.tree.size != v.ahead.size {
		return nil
	}
	if v.tree != v.ahead {
		return v.forked(v.aheadEpoch, v.first, v.repeatFrom, v.tree.size)
	}
	v.ahead, v.result.First = Tree{}, min(v.result.First, v.repeatFrom)
	return nil
}

// passKept notes the root if the tree has the size of the kept checkpoint.
func (v *verifier) passKept() {
	if kept := v.result.kept; kept != nil && kept.Size == v.tree.size {
		v.result.keptRoot = v.tree.Root()
	}
}

// start takes the first checkpoint of an export.
func (v *verifier) start(c *Checkpoint) *Problem {
	t, ok := c.tree()
	if !ok {
		return v.here(Changed, 0, 0, "the first checkpoint of the export does not hold the tree that it signs")
	}
	if v.latest == nil {
		v.result.First = c.Size + 1
	} else if p := v.join(c); p != nil {
		return p
	}
	v.tree, v.first = t, c
	v.passKept()
	v.accept(c)
	return nil
}

// join checks that the export that begins with c continues the previous exports.
func (v *verifier) join(c *Checkpoint) *Problem {
	epoch := v.latest.Key.epoch
	switch {
	case bytes.Equal(c.signature, v.first.signature):
		return v.here(Duplicated, 0, 0, "the first checkpoint of the export appears a second time")
	case c.Key.cluster != v.latest.Key.cluster:
		return v.here(Forked, 0, 0, "an export of cluster %s follows an export of cluster %s", c.Key.cluster, v.latest.Key.cluster)
	case c.Key.epoch < epoch:
		return v.here(Reordered, 0, 0, "an export of epoch %d follows an export of epoch %d", c.Key.epoch, epoch)
	}
	switch size := v.tree.size; {
	case v.ahead.size > 0 && c.Size != size:
		return v.unfinishedRepeat()
	case c.Size > size:
		return v.here(Dropped, size+1, c.Size, "%s missing between two exports", recordsAre(size+1, c.Size))
	case c.LogSize < size && c.Key.epoch == epoch:
		return v.here(Reordered, 0, 0, "an export of a log with %d records follows record %d: the exports are out of order, or the log was cut", c.LogSize, size)
	case c.LogSize < size:
		return v.forked(epoch, c, c.LogSize+1, size)
	case c.Size < size:
		v.ahead, v.aheadEpoch, v.repeatFrom = v.tree, epoch, c.Size+1
	case c.Root != v.tree.Root() && c.Key.epoch != epoch:
		return v.forked(epoch, c, size, size)
	case c.Root != v.tree.Root():
		return v.wrongRoot(c)
	}
	return nil
}

// checkpoint takes a checkpoint that is not the first of its export.
func (v *verifier) checkpoint(c *Checkpoint) *Problem {
	switch {
	case v.latest == nil:
		return v.headless()
	case c.Size > v.tree.size:
		return v.gap(c.Size, "the checkpoint for record "+strconv.FormatUint(c.Size, 10))
	case c.Key.text != v.first.Key.text:
		return v.here(Changed, 0, 0, "the checkpoint is signed by key %s, but the export began with key %s", c.Key.Name(), v.first.Key.Name())
	case c.Serial <= v.latest.Serial:
		return v.here(Duplicated, 0, 0, "the checkpoint for record %d appears a second time", c.Size)
	case c.Serial > v.latest.Serial+1:
		return v.here(Dropped, 0, 0, "a checkpoint is missing between this line and line %d", v.latestLine)
	case c.Size < v.tree.size:
		return v.here(Reordered, c.Size+1, v.tree.size, "%s before the checkpoint for record %d: lines were moved or added", recordsAre(c.Size+1, v.tree.size), c.Size)
	case c.Root != v.tree.Root():
		return v.wrongRoot(c)
	}
	v.accept(c)
	return nil
}

// accept notes a checkpoint that agrees with the records so far.
func (v *verifier) accept(c *Checkpoint) {
	v.latest, v.latestLine = c, v.lines.number
	if v.ahead.size == 0 && v.trust(c.Key) {
		v.result.Last = c
	}
}

// end checks that the input ends with a trusted checkpoint that completes an export.
func (v *verifier) end() *Problem {
	switch {
	case v.lines.tooLong():
		return problem(Changed, v.lines.number+1, 0, 0, "the line has more than %d bytes, which no line of an export has", exportLineMax)
	case v.latest == nil:
		return problem(Cut, 0, 0, 0, "the input is empty")
	case v.ahead.size > 0:
		return v.unfinishedRepeat()
	}
	proved := v.result.First - 1
	if v.result.Last != nil {
		proved = v.result.Last.Size
	}
	switch c := v.latest; {
	case v.tree.size > c.Size && isCutShort(v.previous):
		return problem(Cut, v.previousLine, v.tree.size, v.tree.size, "the export is cut inside record %d, so %s not verified", v.tree.size, recordsAre(c.Size+1, v.tree.size))
	case v.tree.size > c.Size:
		return problem(Cut, v.previousLine, v.tree.size, v.tree.size, "the export is cut after record %d: no checkpoint follows, so %s not verified", v.tree.size, recordsAre(c.Size+1, v.tree.size))
	case !v.trust(c.Key) && proved < c.Size:
		return problem(Untrusted, v.latestLine, proved+1, c.Size, "%s not verified: the checkpoint is signed by key %s, which is not among the trusted keys", recordsAre(proved+1, c.Size), c.Key.Name())
	case !v.trust(c.Key):
		return problem(Untrusted, v.latestLine, 0, 0, "the checkpoint is signed by key %s, which is not among the trusted keys", c.Key.Name())
	case c.Size < c.LogSize:
		return problem(Cut, v.latestLine, c.Size+1, c.LogSize, "the export is cut after this checkpoint: %s missing", recordsAre(c.Size+1, c.LogSize))
	}
	return nil
}
