// Package transfer is a node's end of a backup, a restore or a move. The node either sends a volume
// as a tar archive that it encrypts with age, or receives such an archive. api.TransferInput
// describes the steps. The caller keeps tasks off the volume.
//
// Invariants:
//   - The data leaves and reaches the node only encrypted.
//   - A volume keeps its data unless a whole and verified archive is on disk.
//   - A restore and a revert keep the data that they replace; see mounts.Kept.
//   - A move replaces only an unused copy of the folder that it sends (see source.go), or a volume
//     that no task has written. On a guarded node, that volume must be empty.
//   - A guarded node does only what a line of its charter allows.
package transfer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"hash"
	"io"
	"log/slog"
	"slices"
	"time"

	"filippo.io/age"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/executor/mounts"
	"warden/internal/durable"
	"warden/internal/running/volumelabel"
	"warden/internal/running/volumetar"
	"warden/taskspec"
)

// Stream connects a transfer to its manager.
type Stream interface {
	Recv() (*api.TransferInput, error)
	Send(*api.TransferOutput) error
}

// Transfer is one request.
type Transfer struct {
	Start  *api.TransferStart
	Stream Stream
	Node   mounts.Node
	// Volume names the volume, and the zone and the cluster to which its data must belong.
	Volume taskspec.Mount
	// Permit is nil unless the node is guarded.
	Permit *Permit
	// Release lets tasks use the volume again. Run may call it before it deletes old data.
	Release func()
	Log     *slog.Logger
}

// Run carries the request out.
func (t *Transfer) Run(ctx context.Context) error {
	stored, err := t.Node.Look(t.Volume)
	switch {
	case err != nil:
		return err
	case t.Start.Replaced != nil:
		return t.replaced(ctx, stored)
	case len(t.Start.Recipients) > 0:
		return t.send(stored)
	}
	if err = t.receive(ctx, stored); durable.IsFull(err) {
		return volumetar.NoRoom("the node's disk is full: %w", err)
	}
	return err
}

// report sends a receipt, which a guarded node signs.
func (t *Transfer) report(r *api.VolumeReceipt) (err error) {
	out := &api.TransferOutput{Receipt: r}
	if t.Permit != nil {
		if out.Statement, err = t.Permit.sign(r); err != nil {
			return err
		}
	}
	return t.Stream.Send(out)
}

// newSum returns a hash on a guarded node, and otherwise nil. Where managers are trusted, age and
// TLS protect the archive well enough.
func (t *Transfer) newSum() hash.Hash {
	if t.Permit == nil {
		return nil
	}
	return sha256.New()
}

func (t *Transfer) send(stored mounts.Stored) error {
	var recipients []age.Recipient
	for _, text := range t.Start.Recipients {
		r, err := backupkey.ParseRecipient(text)
		if err != nil {
			return err
		}
		recipients = append(recipients, r.Age)
	}
	if err := t.report(&api.VolumeReceipt{Step: api.VolumeReceipt_READY, Blank: stored.Data == ""}); err != nil || stored.Data == "" {
		return err
	}
	out := &sender{stream: t.Stream, sum: t.newSum()}
	recipients[0] = naming{recipients[0], t.label(stored)}
	plain, err := age.Encrypt(out, recipients...)
	if err != nil {
		return warden.Recode(warden.CodeInvalid, "encrypting the archive", err)
	}
	devices, err := volumetar.Write(plain, stored.Data)
	if err != nil {
		return err
	}
	if err := plain.Close(); err != nil {
		return err
	}
	sent := &api.VolumeReceipt{Step: api.VolumeReceipt_SENT, Bytes: out.bytes, Devices: devices}
	if t.Permit != nil {
		sent.Archive, sent.Maker, sent.Recipient, sent.Live = out.sum.Sum(nil), stored.Maker, t.Permit.offered, t.Start.Live
	}
	if err := out.flush(); err != nil {
		return err
	}
	return t.reportDone(sent, time.Time{})
}

// sender cuts the archive into messages.
type sender struct {
	stream Stream
	sum    hash.Hash // may be nil
	bytes  uint64
	chunk  []byte
}

func (s *sender) Write(p []byte) (int, error) {
	if s.bytes += uint64(len(p)); s.sum != nil {
		s.sum.Write(p)
	}
	for part := range slices.Chunk(p, api.TransferChunkMax) {
		if len(s.chunk)+len(part) > api.TransferChunkMax {
			if err := s.flush(); err != nil {
				return 0, err
			}
		}
		s.chunk = append(s.chunk, part...)
	}
	return len(p), nil
}

func (s *sender) flush() error {
	// Without a stats handler, gRPC keeps no reference to a message that it has sent.
	err := s.stream.Send(&api.TransferOutput{Data: s.chunk})
	s.chunk = s.chunk[:0]
	return err
}

var errOtherData = warden.Hint(warden.Errorf(warden.CodeExists, "", "the node has other data under the name of this volume"),
	"find it with `wardenctl volume ls`; if nobody needs that data, run `wardenctl volume confirm` and then `wardenctl volume rm`, "+
		"which deletes it")

func (t *Transfer) receive(ctx context.Context, old mounts.Stored) error {
	replace := t.Start.Replace
	if t.Permit != nil {
		if old.Origin == t.Permit.origin() {
			return warden.Hint(warden.Errorf(warden.CodeUsedUp, "", "this signed restore or move has already been carried out"),
				"to do it again, have it signed again with --propose FILE")
		}
		replace = t.Permit.restores()
	}
	if old.Unwritten {
		old.Data = ""
	}
	keep := old.Data != "" && !replace
	if keep && old.CopyOf == "" {
		return errOtherData
	}
	own, err := age.GenerateHybridIdentity()
	if err != nil {
		return err
	}
	next, err := t.Node.Replace(t.Volume)
	if err != nil {
		return err
	}
	defer next.Close() // After a failure, Node.Sweep deletes the rest.
	if replace && old.Data != "" {
		next.KeepMost, next.Foreign = api.ReplacedCopiesMax, t.Start.Foreign
	}
	recipient := own.Recipient().String()
	if err := t.report(&api.VolumeReceipt{Step: api.VolumeReceipt_READY, Recipient: recipient, AnyTar: true}); err != nil {
		return err
	}
	in := &receiver{stream: t.Stream, sum: t.newSum()}
	plain, err := in.decrypt(own)
	if err == nil && keep && in.label.Source != old.CopyOf {
		return errOtherData
	}
	var found *api.ArchiveFindings
	if err == nil {
		disk := volumetar.Disk{Spare: t.Start.SpareDisk, Reclaim: func(bytes int64) error { return t.reclaim(bytes, in.bytes) }}
		found, err = volumetar.Unpack(ctx, next.Data, old.Data, plain, disk)
	}
	origin, maker := "", old.Maker
	if err = cmp.Or(in.err, err); err == nil && t.Permit != nil {
		origin = t.Permit.origin()
		maker, err = t.Permit.verify(in.sum.Sum(nil), in.last.GetStatement(), recipient, old.Maker)
	}
	if err == nil {
		next.Moved = in.label.Source != fromBackup
		err = next.Commit(ctx, in.label.Source, origin, maker)
	}
	if err != nil {
		return err
	}
	t.Release()
	return t.reportDone(&api.VolumeReceipt{Step: api.VolumeReceipt_STORED, Findings: found}, next.KeptAt)
}

// receiver joins the messages of an archive.
type receiver struct {
	stream Stream
	sum    hash.Hash          // may be nil
	last   *api.TransferInput // the newest message, without the data that was read
	bytes  int64              // read so far
	err    error              // why the stream has broken
	label  volumelabel.Label  // of the archive; set by decrypt
}

func (r *receiver) next() error {
	in, err := r.stream.Recv()
	if r.last, r.err = in, api.Unfinished(err); r.sum != nil {
		r.sum.Write(in.GetData())
	}
	return r.err
}

func (r *receiver) Read(p []byte) (int, error) {
	for len(r.last.GetData()) == 0 {
		if r.last.GetEnd() {
			return 0, io.EOF
		}
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.last.Data)
	r.last.Data, r.bytes = r.last.Data[n:], r.bytes+int64(n)
	return n, nil
}

// decrypt returns the archive's plaintext. The archive is encrypted to own, unless the first
// message has its file key.
func (r *receiver) decrypt(own age.Identity) (plain io.Reader, err error) {
	if err := r.next(); err != nil {
		return nil, err
	}
	if len(r.last.Key) > 0 {
		var key []byte
		if plain, err = age.Decrypt(bytes.NewReader(r.last.Key), own); err == nil {
			key, err = io.ReadAll(plain)
		}
		defer clear(key)
		own, r.label.Source = age.NewInjectedFileKeyIdentity(key), fromBackup
	} else {
		own = r.label.Reading(own)
	}
	if err == nil {
		plain, err = age.Decrypt(r, own)
	}
	return plain, warden.Recode(warden.CodeCorrupt, "opening the archive", err)
}
