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
	if err != nil {
		return err
	}
	if v.Replaced != nil {
		if !changesReplacedData(v) {
			return invalid("the line about the replaced data of volume %s is malformed", v.Volume)
		}
		return v.Replaced.Check()
	}
	if isBackup(v) || isRestore(v) || isMove(v) {
		return nil
	}
	return invalid("the line about volume %s is neither a backup, a restore nor a move", v.Volume)
}

// isBackup reports whether the line has recipients and nothing else. Such a line does not expire.
func isBackup(v *api.VolumeLine) bool {
	namesHost := v.From != "" || v.To != ""
	return len(v.Recipients) > 0 && !namesHost && len(v.Archive) == 0 && v.ExpiresNs == 0
}

// isOneTime reports whether the line allows one operation on one receiving host, until it expires.
func isOneTime(v *api.VolumeLine) bool {
	return len(v.Recipients) == 0 && v.To != "" && v.ExpiresNs > 0
}

// isRestore reports whether the data comes from an archive whose sum the line has.
func isRestore(v *api.VolumeLine) bool {
	return isOneTime(v) && v.From == "" && len(v.Archive) == len(Hash{})
}

// isMove reports whether the data comes from another host.
func isMove(v *api.VolumeLine) bool {
	fromOtherHost := v.From != "" && v.From != v.To
	return isOneTime(v) && fromOtherHost && len(v.Archive) == 0
}

// changesReplacedData reports whether the line reverts to, or deletes, copies that the host has
// kept. Such a line names the copies, and no source of new data.
func changesReplacedData(v *api.VolumeLine) bool {
	namesSource := v.From != "" || len(v.Archive) > 0
	return isOneTime(v) && !namesSource && !v.Replaced.Lists()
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
