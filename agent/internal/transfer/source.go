package transfer

import (
	"slices"
	"time"

	"filippo.io/age"

	"warden"
	"warden/executor/mounts"
	"warden/internal/running/volumelabel"
)

// An archive's header begins with a stanza that names the folder from which the archive was made.
// age authenticates the header, and ignores the stanza.
//
// A node cannot know whether the managers have committed a move. A move therefore replaces a copy
// only if no task has used the copy, and if it was made from the folder that is being sent again.
// Such a copy is never the only copy of the data.

// fromBackup is the source of restored data. It differs from each mounts.Stored.ID.
const fromBackup = "backup"

// label returns the label of an archive that is made now.
func (t *Transfer) label(stored mounts.Stored) volumelabel.Label {
	return volumelabel.Label{Source: stored.ID, Time: time.Now(), Volume: t.Volume.Source, Zone: t.Volume.Zone,
		Cluster: warden.Clip(t.Start.Place.GetClusterId()), Slot: warden.Cut(t.Start.Place.GetSlot(), slotBytesMax)}
}

// slotBytesMax is more than the longest names of a service and a host together.
const slotBytesMax = 512

// naming is a recipient that puts the label's stanza before its own stanzas.
type naming struct {
	age.Recipient
	label volumelabel.Label
}

// WrapWithLabels implements age.RecipientWithLabels.
func (n naming) WrapWithLabels(key []byte) (own []*age.Stanza, labels []string, err error) {
	if r, has := n.Recipient.(age.RecipientWithLabels); has {
		own, labels, err = r.WrapWithLabels(key)
	} else {
		own, err = n.Wrap(key)
	}
	return slices.Insert(own, 0, n.label.Stanza()), labels, err
}
