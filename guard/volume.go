package guard

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// volumeName is the key of an api.VolumeLine. A new restore or move replaces the line of an older
// one with the same destination, so that a manager cannot save the older line for later.
type volumeName struct{ volume, to string }

func (c *Charter) changeVolumes(undo *undoLog, e *api.CharterEntry) error {
	for _, v := range e.Remove.GetVolumes() {
		if !proto.Equal(c.Volume(v.Volume, v.To), v) {
			return invalid("the entry removes a line about volume %q that is not listed", warden.Clip(v.Volume))
		}
		set(undo, c.volumes, volumeName{v.Volume, v.To}, nil, false)
	}
	for _, v := range e.Add.GetVolumes() {
		if err := checkVolumeLine(v); err != nil {
			return err
		}
		if c.Volume(v.Volume, v.To) != nil {
			return invalid("the charter already has such a line about volume %s", v.Volume)
		}
		set(undo, c.volumes, volumeName{v.Volume, v.To}, v, true)
	}
	return nil
}

func checkVolumeLine(v *api.VolumeLine) error {
	err := cmp.Or(taskspec.CheckVolumeName(v.Volume), warden.CheckText("a host name", v.From, warden.HostnameMax),
		warden.CheckText("a host name", v.To, warden.HostnameMax))
	for _, r := range v.Recipients {
		err = cmp.Or(err, warden.CheckText("a recipient", r, warden.BackupRecipientBytes))
	}
	backup := len(v.Recipients) > 0 && v.From+v.To == "" && len(v.Archive) == 0 && v.ExpiresNs == 0
	once := len(v.Recipients) == 0 && v.To != "" && v.ExpiresNs > 0
	restore, move := once && v.From == "" && len(v.Archive) == len(Hash{}), once && v.From != "" && v.From != v.To && len(v.Archive) == 0
	if r := v.Replaced; r != nil {
		if !once || v.From != "" || len(v.Archive) > 0 || r.Lists() {
			return cmp.Or(err, invalid("the line about the replaced data of volume %s is malformed", v.Volume))
		}
		return cmp.Or(err, r.Check())
	}
	if err == nil && !backup && !restore && !move {
		return invalid("the line about volume %s is neither a backup, a restore nor a move", v.Volume)
	}
	return err
}

// Volume returns the line that allows a restore or a move of the volume, or nil. The argument to is
// the name of the receiving host. If it is empty, Volume returns the line that allows backups.
func (c *Charter) Volume(volume, to string) *api.VolumeLine { return c.volumes[volumeName{volume, to}] }

// Volumes returns the listed lines about volumes, sorted by volume.
func (c *Charter) Volumes() []*api.VolumeLine {
	return slices.SortedFunc(maps.Values(c.volumes), func(a, b *api.VolumeLine) int {
		return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.To, b.To))
	})
}

// AddVolume lists a backup, a restore or a move, and removes an older line for the same volume and
// receiving host.
func (d *Draft) AddVolume(v *api.VolumeLine) {
	if old := d.base.Volume(v.Volume, v.To); old != nil {
		d.RemoveVolume(old)
	}
	addOnce(&d.entry.Add.Volumes, v)
}

// RemoveVolume removes a listed line about a volume.
func (d *Draft) RemoveVolume(v *api.VolumeLine) { addOnce(&d.entry.Remove.Volumes, v) }

// VolumeText describes a line for its signers, with every field that the line has.
func VolumeText(v *api.VolumeLine) string {
	until, copies := warden.FormatTime(time.Unix(0, v.ExpiresNs)), strings.Join(v.Replaced.Times(), ", ")
	switch {
	case v.To == "":
		return fmt.Sprintf("backups of volume %s to %s", v.Volume, strings.Join(v.Recipients, " and "))
	case v.Replaced.GetDiscard():
		return fmt.Sprintf("one deletion of the replaced data of volume %s on host %q until %s: the copies of %s", v.Volume, v.To, until,
			copies)
	case v.Replaced != nil:
		return fmt.Sprintf("one revert of volume %s on host %q until %s, to its data of %s", v.Volume, v.To, until, copies)
	case v.From == "":
		return fmt.Sprintf("one restore of volume %s on host %q until %s, from the file with the SHA-256 sum %x", v.Volume, v.To, until,
			v.Archive)
	}
	return fmt.Sprintf("one move of volume %s from host %q to host %q until %s", v.Volume, v.From, v.To, until)
}

// VolumeHash returns the hash by which receipts name the line.
func VolumeHash(v *api.VolumeLine) Hash {
	if r := v.Replaced; r != nil {
		return Sum(fmt.Appendf(nil, "warden replaced data line v1 %q %q %d %t %d", v.Volume, v.To, r.Copies, r.Discard, v.ExpiresNs))
	}
	return Sum(fmt.Appendf(nil, "warden volume line v1 %q %q %q %q %x %d", v.Volume, v.Recipients, v.From, v.To, v.Archive, v.ExpiresNs))
}

// Receipt returns the receipt in a statement, if the host has signed it for this nonce, line and
// step. Errors: CodeUnauthentic.
func (c *Charter) Receipt(signed *api.SignedStatement, nonce []byte, host string, line *api.VolumeLine,
	step api.VolumeReceipt_Step) (*api.VolumeReceipt, error) {
	s, err := c.Statement(signed, nonce)
	switch r := s.GetReceipt(); {
	case err != nil:
		return nil, err
	case s.Hostname != host:
		return nil, unauthentic("the answer comes from host %q, and not from host %q", warden.Clip(s.Hostname), host)
	case r.GetStep() != step || !bytes.Equal(r.GetLine(), VolumeHash(line).Bytes()):
		return nil, unauthentic("the answer belongs to another request")
	}
	return s.Receipt, nil
}
