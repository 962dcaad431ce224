// Package volumelabel writes and reads the first stanza in the age header of a volume's archive.
// age authenticates the stanza, but does not encrypt it. Its arguments are "v1", the time in
// RFC 3339, and the volume's names as the query of a URL. Readers ignore further arguments, and an
// archive of release 0.4 has only the first.
package volumelabel

import (
	"io"
	"net/url"
	"time"

	"filippo.io/age"

	"warden/backup/backupkey"
)

// Label describes an archive. A field that the archive lacks is zero.
type Label struct {
	Source string    // the ID of the folder from which the archive was made
	Time   time.Time // when the node began to read that folder

	// Volume is the volume's name. The other fields distinguish volumes of one name; see
	// api.VolumePlace.
	Volume, Zone, Cluster, Slot string
}

// Stanza returns the label as a stanza.
func (l Label) Stanza() *age.Stanza {
	names := url.Values{"volume": {l.Volume}, "zone": {l.Zone}, "cluster": {l.Cluster}, "slot": {l.Slot}}
	args := []string{"v1", l.Time.UTC().Format(time.RFC3339Nano), names.Encode()}
	return &age.Stanza{Type: backupkey.VolumeStanza, Args: args, Body: []byte(l.Source)}
}

// Reading returns an identity that works like key, and also reads the archive's label into l. The
// label is authentic once age has accepted the header.
func (l *Label) Reading(key age.Identity) age.Identity { return reading{key, l} }

// Read returns the label of an archive, which is zero if it cannot be read. Read needs no key, so
// the label may be forged.
func Read(archive io.Reader) (l Label) {
	_, _ = age.Decrypt(archive, l.Reading(noKey{}))
	return l
}

type noKey struct{}

// Unwrap implements age.Identity.
func (noKey) Unwrap([]*age.Stanza) ([]byte, error) { return nil, age.ErrIncorrectIdentity }

type reading struct {
	key   age.Identity
	label *Label
}

// Unwrap implements age.Identity.
func (r reading) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	if len(stanzas) > 0 && stanzas[0].Type == backupkey.VolumeStanza {
		r.label.Source = string(stanzas[0].Body)
		if args := stanzas[0].Args; len(args) > 1 {
			// A malformed time counts as unknown.
			r.label.Time, _ = time.Parse(time.RFC3339Nano, args[1])
		}
		if args := stanzas[0].Args; len(args) > 2 {
			names, _ := url.ParseQuery(args[2]) // A malformed name counts as unknown.
			r.label.Volume, r.label.Zone = names.Get("volume"), names.Get("zone")
			r.label.Cluster, r.label.Slot = names.Get("cluster"), names.Get("slot")
		}
	}
	return r.key.Unwrap(stanzas)
}
