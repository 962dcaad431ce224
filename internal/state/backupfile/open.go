package backupfile

import (
	"bufio"
	"bytes"
	"crypto/x509"
	"io"
	"slices"

	"filippo.io/age"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/internal/keys/sealedkeys"
	"warden/store/state"
)

// File is a backup that Open has checked. It is not safe for concurrent use.
type File struct {
	Manifest *api.BackupManifest
	// State belongs to the caller, who may change it without affecting the methods of File.
	State *state.State
	// AuditStart is the tree before the file's first audit record. The records lead from there to
	// the tree of the state. The file may have no records.
	AuditStart audit.Tree
	// AuditGap says why the manager could not include earlier audit records. It is usually empty.
	AuditGap string

	from     io.ReadSeeker
	fileKey  age.Identity
	cluster  *api.Cluster
	auditEnd audit.Tree
	lastRun  int
}

// Open reads a backup to its end with one of the keys. It checks that the file is whole, that every
// secret and every key of the cluster opens, that the file has the key of an issuing CA under its
// root, and that the audit records match the state's audit tree. Records needs r again.
// The memory that Open takes is proportional to the size of the state, even for a forged file.
//
// Errors: CodeInvalid if the file is not a backup; CodeWrongKey; CodeCorrupt if the file is cut
// short, changed or inconsistent; CodeUnsupported for a newer format; CodeUnavailable if r fails.
func Open(r io.ReadSeeker, keys ...age.Identity) (*File, error) {
	fileKey, err := unwrap(r, keys)
	if err != nil {
		return nil, err
	}
	f := &File{Manifest: &api.BackupManifest{}, from: r, fileKey: fileKey}
	frames, manifest, err := f.begin()
	if err != nil {
		return nil, err
	}
	if proto.Unmarshal(manifest, f.Manifest) != nil {
		return nil, inconsistent("the manifest does not parse")
	}
	f.State, err = readState(frames)
	if err != nil {
		return nil, err
	}
	v := f.State.View()
	f.cluster, f.auditEnd = v.Cluster(), v.AuditTree()
	last, err := readRuns(frames, f.auditEnd, func(int, []byte) error { return nil })
	if err != nil {
		return nil, err
	}
	f.lastRun, f.AuditStart, f.AuditGap = last.number, last.start, last.gap
	if !warden.ValidID(f.Manifest.ClusterId) || f.Manifest.ClusterId != f.cluster.GetId() || !warden.ValidID(f.Manifest.NodeId) {
		return nil, inconsistent("the manifest does not belong to the state")
	}
	if err := sealedkeys.Check(v); err != nil {
		return nil, inconsistent("%v", err)
	}
	return f, nil
}

// begin starts a pass over the file, and reads the frame of the manifest.
func (f *File) begin() (frames *frameReader, manifest []byte, err error) {
	frames, err = decrypt(f.from, f.fileKey)
	if err != nil {
		return nil, nil, err
	}
	_, manifest, err = frames.next(FrameManifest)
	return frames, manifest, err
}

func readState(frames *frameReader) (*state.State, error) {
	stream := &stateReader{frames: frames}
	metered := &meter{from: bufio.NewReader(stream)}
	s, err := state.Read(metered)
	switch {
	case metered.exceeded != nil:
		return nil, metered.exceeded
	case stream.err != nil && stream.err != io.EOF:
		return nil, stream.err
	case warden.CodeOf(err) == warden.CodeUnsupported:
		return nil, newer("the format of its state is beyond %d, the newest that this version reads", warden.ApplyVersion)
	case err != nil:
		return nil, inconsistent("%v", err)
	}
	return s, nil
}

// run describes a run of audit records.
type run struct {
	number int // from 1
	start  audit.Tree
	gap    string
}

// readRuns reads the rest of the file, passes each record to fn, and returns the last run. That run
// must produce the tree that is given as end.
func readRuns(frames *frameReader, end audit.Tree, fn func(run int, line []byte) error) (last run, _ error) {
	var tree audit.Tree
	kind, body, err := frames.next(FrameTree)
	for ; err == nil && kind != frameEnd; kind, body, err = frames.next(FrameTree, FrameRecord, frameEnd) {
		if kind == FrameRecord {
			tree.Append(body)
			if err := fn(last.number, body); err != nil {
				return run{}, err
			}
			continue
		}
		stored := &api.AuditTree{}
		if err = proto.Unmarshal(body, stored); err == nil {
			tree, err = audit.TreeOf(stored)
		}
		if err != nil {
			return run{}, inconsistent("the tree before the audit records does not parse")
		}
		last = run{number: last.number + 1, start: tree}
	}
	if err != nil {
		return run{}, err
	}
	if tree != end {
		return run{}, inconsistent("the audit records do not match the state's audit tree")
	}
	last.gap = string(body)
	return last, frames.end()
}

// Records reads the file again, and calls fn for each audit record, oldest first. The line has no
// line feed, and fn may keep it. The last check comes after the last record, so the caller must
// discard the records if Records fails. Errors: those of Open, and the unchanged error of fn.
func (f *File) Records(fn func(line []byte) error) error {
	frames, _, err := f.begin()
	if err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, &stateReader{frames: frames}); err != nil {
		return err
	}
	last, err := readRuns(frames, f.auditEnd, func(run int, line []byte) error {
		if run != f.lastRun {
			return nil
		}
		return fn(bytes.Clone(line))
	})
	if err == nil && (last.number != f.lastRun || last.start != f.AuditStart) {
		return changed("its audit records differ from those of the first reading")
	}
	return err
}

// CheckRoot returns nil if one of the certificates has the key of the backup's root. The author of
// the file then had the private key of an issuing CA that this root has signed for the cluster. The
// earlier roots that a file lists prove nothing. Errors: CodeWrongCluster.
func (f *File) CheckRoot(expected ...*x509.Certificate) error {
	isExpected := func(der []byte) bool {
		root, err := x509.ParseCertificate(der)
		return err == nil && slices.ContainsFunc(expected, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubjectPublicKeyInfo, root.RawSubjectPublicKeyInfo)
		})
	}
	if isExpected(f.cluster.RootCert) {
		return nil
	}
	reason := "the backup is of another cluster, or older than the given root: it names cluster %s and has a different root"
	if slices.ContainsFunc(f.cluster.OldRoots, func(old *api.OldRoot) bool { return isExpected(old.Cert) }) {
		reason = "the backup says that cluster %s has replaced the given root"
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongCluster, "", reason, f.cluster.Id), "give the root certificate that the cluster had when the backup was made")
}
