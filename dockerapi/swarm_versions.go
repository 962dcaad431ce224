package dockerapi

import (
	"crypto/sha256"
	"encoding/json"
	"slices"
	"sync"

	"warden"
	"warden/api"
)

// The record of a node also changes when the node reports its keys or renews its certificate, which
// it does several times just after a join. The docker command does not retry an update, so such a
// change must not fail it. An update may therefore name an old version, if the server knows that
// the record had its current spec at that version.

// shownSpecsMax bounds the number of versions that a server remembers.
const shownSpecsMax = 256

// shownSpecs remembers the specs that the server has shown for recent versions of nodes and of the
// cluster. The zero value is empty. Safe for concurrent use.
type shownSpecs struct {
	mu    sync.Mutex  // guards specs
	specs []shownSpec // oldest first
}

type shownSpec struct {
	id      string
	version uint64
	sum     [sha256.Size]byte
}

func shownSpecOf(id string, version uint64, spec any) shownSpec {
	text, _ := json.Marshal(spec) // Docker's specs always have an encoding.
	return shownSpec{id, version, sha256.Sum256(text)}
}

// note records the spec of a record.
func (s *shownSpecs) note(id string, meta *api.Meta, spec any) {
	shown := shownSpecOf(id, meta.GetVersion(), spec)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.specs, shown) {
		s.specs = append(s.specs[max(0, len(s.specs)+1-shownSpecsMax):], shown)
	}
}

// check returns errOutOfSequence unless an update that names the version is based on the record's
// current spec.
func (s *shownSpecs) check(version uint64, id string, meta *api.Meta, spec any) error {
	if version == meta.GetVersion() {
		s.note(id, meta, spec) // The update may have to be repeated.
		return nil
	}
	shown := shownSpecOf(id, version, spec)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.specs, shown) {
		return errOutOfSequence
	}
	return nil
}

// settleAttempts bounds how often an update is repeated because its record changed in between.
const settleAttempts = 5

// untilSettled repeats an update while it fails because the record has changed since the update
// read it. update returns the version that it read. A conflict that recurs with one version has
// another cause, and is returned as it is.
func untilSettled(update func() (version uint64, err error)) error {
	var last uint64
	for range settleAttempts {
		version, err := update()
		if version == last || warden.CodeOf(api.FromError(err)) != warden.CodeConflict {
			return err
		}
		last = version
	}
	return errOutOfSequence
}
