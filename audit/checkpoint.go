package audit

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"

	"warden"
	"warden/api"
)

// Checkpoint is a signed statement about the first records of the log. An export has it as the line
// {"checkpoint":NOTE,"key":KEY}. The note is a checkpoint of c2sp.org/tlog-checkpoint with up to
// three extension lines:
//
//	warden/CLUSTER/EPOCH
//	SIZE
//	ROOT
//	export SERIAL of LOGSIZE at TIME
//	last HASH
//	edge HASHES
type Checkpoint struct {
	// Key has made the signature. Whether to trust this key is the reader's decision.
	Key  Key
	Size uint64 // the number of records that the checkpoint covers
	Root tlog.Hash
	// Serial counts the checkpoints of one export from 0, so that none can be dropped unnoticed.
	Serial uint64
	// LogSize is the number of records that the whole log had at Time. A file that ends with a
	// checkpoint whose Size is smaller has been cut.
	LogSize uint64
	Time    time.Time // on the clock of the manager that signed

	last      tlog.Hash // the leaf hash of record Size
	edge      []byte    // the right edge of the tree, only if Serial is 0
	signature []byte
}

const (
	checkpointPrefix = `{"checkpoint":"`
	checkpointMax    = 8 << 10 // bytes of a line; the longest edge takes 2.7 KB
)

// text returns the signed part of the note.
func (c *Checkpoint) text() []byte {
	text := fmt.Appendf(nil, "%s\n%d\n%s\nexport %d of %d at %s\nlast %s\n",
		c.Key.verifier.Name(), c.Size, c.Root, c.Serial, c.LogSize, c.Time.UTC().Format(time.RFC3339Nano), c.last)
	if len(c.edge) > 0 {
		text = fmt.Appendf(text, "edge %s\n", base64.StdEncoding.EncodeToString(c.edge))
	}
	return text
}

// AppendCheckpoint appends the line of a checkpoint, without a line feed. The line is ASCII, so
// that a change of the code page leaves it intact.
func AppendCheckpoint(dst []byte, c *Checkpoint) []byte {
	signature := append(binary.BigEndian.AppendUint32(nil, c.Key.verifier.KeyHash()), c.signature...)
	return fmt.Appendf(dst, `%s%s\n\u2014 %s %s\n","key":"%s"}`, checkpointPrefix, bytes.ReplaceAll(c.text(), []byte("\n"), []byte(`\n`)),
		c.Key.verifier.Name(), base64.StdEncoding.EncodeToString(signature), c.Key)
}

// ParseCheckpoint is the inverse of AppendCheckpoint. It checks the signature with the key that the
// line names. Errors: CodeUnauthentic.
func ParseCheckpoint(line []byte) (*Checkpoint, error) {
	c := decodeCheckpoint(line)
	if c == nil || !bytes.Equal(AppendCheckpoint(nil, c), line) {
		return nil, warden.Errorf(warden.CodeUnauthentic, "", "the line is not a checkpoint with a valid signature")
	}
	return c, nil
}

// decodeCheckpoint is like ParseCheckpoint, but accepts any spelling of the JSON. It returns nil
// instead of an error.
func decodeCheckpoint(line []byte) *Checkpoint {
	var fields struct{ Checkpoint, Key string }
	if len(line) > checkpointMax || json.Unmarshal(line, &fields) != nil {
		return nil
	}
	key, err := ParseKey(fields.Key)
	if err != nil {
		return nil
	}
	signed, err := note.Open([]byte(fields.Checkpoint), note.VerifierList(key.verifier))
	if err != nil {
		return nil
	}
	c := &Checkpoint{Key: key}
	var name, root, at, last string
	head, edge, _ := strings.Cut(signed.Text, "\nedge ")
	if _, err := fmt.Sscanf(head, "%s\n%d\n%s\nexport %d of %d at %s\nlast %s", &name, &c.Size, &root, &c.Serial, &c.LogSize, &at, &last); err != nil {
		return nil
	}
	// The comparison below fails if one of these values does not parse.
	c.Root, _ = tlog.ParseHash(root)
	c.last, _ = tlog.ParseHash(last)
	c.Time, _ = time.Parse(time.RFC3339Nano, at)
	c.edge, _ = base64.StdEncoding.DecodeString(edge)
	signature, _ := base64.StdEncoding.DecodeString(signed.Sigs[0].Base64)
	c.signature = signature[4:]
	if string(c.text()) != signed.Text || c.Size > c.LogSize {
		return nil
	}
	return c
}

// tree returns the tree that the first checkpoint of an export holds. ok is false for other
// checkpoints.
func (c *Checkpoint) tree() (t Tree, ok bool) {
	m := &api.AuditTree{Size: c.Size, Edge: c.edge}
	if c.Size > 0 {
		m.Last = c.last[:]
	}
	t, err := TreeOf(m)
	return t, err == nil && c.Serial == 0 && t.Root() == c.Root
}

// Export makes the lines of one export: a checkpoint with the tree at the start, then records and
// further checkpoints. One key signs all checkpoints of an export.
type Export struct {
	signer *Signer
	tree   Tree
	serial uint64
}

// NewExport returns an export of the records that follow those in start. The first line must come
// from AppendCheckpoint.
func NewExport(s *Signer, start Tree) *Export { return &Export{signer: s, tree: start} }

// Tree returns the tree up to the last exported record.
func (e *Export) Tree() Tree { return e.tree }

// AppendRecord appends the line of the next record, and a line feed.
func (e *Export) AppendRecord(dst, line []byte) []byte {
	e.tree.Append(line)
	return append(append(dst, line...), '\n')
}

// AppendCheckpoint appends a checkpoint for the records so far, and a line feed. logSize is the
// number of records that the log has now.
func (e *Export) AppendCheckpoint(dst []byte, logSize uint64, now time.Time) []byte {
	c := &Checkpoint{Key: e.signer.key, Size: e.tree.Size(), Root: e.tree.Root(), Serial: e.serial, LogSize: logSize, Time: now, last: e.tree.Last()}
	if e.serial == 0 {
		c.edge = e.tree.Message().GetEdge()
	}
	e.serial++
	c.signature = ed25519.Sign(e.signer.private, c.text())
	return append(AppendCheckpoint(dst, c), '\n')
}
