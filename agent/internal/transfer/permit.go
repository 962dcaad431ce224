package transfer

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
)

// Permit is the line of a charter that allows a transfer on a guarded node. Only Allow makes one.
//
// Age does not say who has encrypted a file, so each node signs its receipts with the zone key. In
// a move, the receiver signs a new recipient, and the sender encrypts to no other. The sender then
// signs that recipient with the archive's hash, and the receiver stores no other archive. A manager
// can therefore neither read, redirect, forge nor replay the data.
type Permit struct {
	charter *guard.Charter
	keys    *guard.Keys
	line    *api.VolumeLine
	host    string
	nonce   []byte
	offered string // in a move, the recipient to which this node sends
}

// Allow returns the permit for a request to the node with this host name. Errors: CodeDenied,
// CodeExpired, CodeUnauthentic.
func Allow(c *guard.Charter, keys *guard.Keys, host string, start *api.TransferStart, now time.Time) (*Permit, error) {
	p := &Permit{charter: c, keys: keys, host: host, nonce: start.Nonce}
	what := "receive"
	switch {
	case start.Replaced.Lists(): // It changes nothing, and tells only times and the disk's room.
		p.line = &api.VolumeLine{Volume: start.Volume, To: host, Replaced: start.Replaced}
	case start.Replaced != nil:
		what = "revert or discard the replaced data of"
		fallthrough
	case len(start.Recipients) == 0:
		if line := c.Volume(start.Volume, host); host != "" && proto.Equal(line.GetReplaced(), start.Replaced) {
			p.line = line
		}
	case start.Offer == nil:
		what = "back up"
		line := c.Volume(start.Volume, "")
		if !slices.ContainsFunc(start.Recipients, func(r string) bool { return !slices.Contains(line.GetRecipients(), r) }) {
			p.line = line
		}
	default:
		what = "move"
		var claimed api.NodeStatement
		_ = proto.Unmarshal(start.Offer.Body, &claimed) // Receipt verifies the statement.
		line := c.Volume(start.Volume, claimed.Hostname)
		if line.GetFrom() != host || host == "" || start.Live {
			break
		}
		offer, err := c.Receipt(start.Offer, start.Nonce, line.To, line, api.VolumeReceipt_READY)
		if err != nil {
			return nil, warden.Wrap("checking the receiver of volume "+start.Volume, err)
		}
		if slices.Equal(start.Recipients, []string{offer.Recipient}) {
			p.line, p.offered = line, offer.Recipient
		}
	}
	if p.line == nil {
		return nil, warden.Errorf(warden.CodeDenied, "", "the signers of zone %s have not signed this request to %s volume %s",
			c.Zone(), what, start.Volume)
	}
	if p.line.ExpiresNs != 0 && now.UnixNano() > p.line.ExpiresNs {
		return nil, warden.Hint(warden.Errorf(warden.CodeExpired, "", "the signers' permission has expired: it allowed %s",
			guard.VolumeText(p.line)),
			"check the node's clock, and have the request signed again")
	}
	return p, nil
}

func (p *Permit) restores() bool { return len(p.line.Archive) > 0 }

// origin returns the line's hash. The volume stores it, so that the node obeys the line only once.
func (p *Permit) origin() string { return guard.VolumeHash(p.line).String() }

func (p *Permit) sign(r *api.VolumeReceipt) (*api.SignedStatement, error) {
	r.Line = guard.VolumeHash(p.line).Bytes()
	return p.keys.Attest(&api.NodeStatement{Nonce: p.nonce, Zone: p.charter.Zone(), Hostname: p.host, Receipt: r})
}

// verify checks that sum is the hash of the archive that the line allows, and returns the maker of
// the new volume. statement is the sender's, and maker is that of the old volume.
func (p *Permit) verify(sum []byte, statement *api.SignedStatement, recipient, maker string) (string, error) {
	want := p.line.Archive
	if !p.restores() {
		sent, err := p.charter.Receipt(statement, p.nonce, p.line.From, p.line, api.VolumeReceipt_SENT)
		if err != nil {
			return "", warden.Wrap("checking the sender of the archive", err)
		}
		if sent.Recipient == recipient {
			want, maker = sent.Archive, sent.Maker
		}
	}
	if !bytes.Equal(sum, want) {
		return "", warden.Errorf(warden.CodeUnauthentic, "", "the archive is not the one that was signed")
	}
	return cmp.Or(maker, p.signedMaker()), nil
}

// signedMaker returns the maker of a volume that an order names without a placeholder, or "".
// Without a maker, a manager could give the volume to a service whose placeholder spells its name.
func (p *Permit) signedMaker() string {
	for _, o := range p.charter.AllOrders() {
		if slices.ContainsFunc(o.Spec.GetTask().GetMounts(), func(m *api.Mount) bool {
			return m.Type == api.MountType_MOUNT_TYPE_VOLUME && m.Source == p.line.Volume
		}) {
			return o.Service + " shared"
		}
	}
	return ""
}
