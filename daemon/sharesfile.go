package daemon

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io/fs"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/internal/durable"
)

// sharesFile is a copy of Cluster.unlock_shares in clear, with which a locked manager proves a
// single share. The file holds the SHA-256 of the encoded record, and then that record. A manager
// unlocks without the file too, so errors are only logged. The checksum keeps a damaged file from
// refusing true shares.
const (
	sharesFile    = "identity/unlock-shares"
	sharesFileMax = 4 << 10
)

// readShares returns the record in sharesFile, or nil if the file is missing or damaged.
func (s stateDir) readShares() *api.KeyShares {
	data, err := durable.ReadPrivate(s.file(sharesFile), sharesFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		record, encoded := &api.KeyShares{}, data[min(len(data), sha256.Size):]
		if sum := sha256.Sum256(encoded); bytes.HasPrefix(data, sum[:]) && proto.Unmarshal(encoded, record) == nil {
			return record
		}
		err = errors.New("the file is damaged")
	}
	s.logger.Warn("ignoring the record of the unlock shares", "file", s.file(sharesFile), "error", err)
	return nil
}

// keepShares makes sharesFile hold the record, or removes the file if record is nil.
func (s stateDir) keepShares(record *api.KeyShares) {
	var err error
	switch {
	case record == nil && s.has(sharesFile):
		err = durable.RemoveAll(s.file(sharesFile))
	case record != nil && !proto.Equal(record, s.readShares()):
		var encoded []byte
		if encoded, err = proto.Marshal(record); err == nil {
			sum := sha256.Sum256(encoded)
			err = durable.WriteFile(s.file(sharesFile), append(sum[:], encoded...), 0o600)
		}
	}
	if err != nil {
		s.logger.Warn("could not store the record of the unlock shares", "error", err)
	}
}
