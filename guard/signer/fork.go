package signer

import (
	"bytes"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
)

// Fork is the managers' branch of a chain, for which a signer may give up the folder's branch.
type Fork struct {
	zone         *Zone
	change       write
	ours, theirs []record
}

// Fork returns the managers' branch, or nil if one chain contains the other. A manager cannot make
// up a fork, because the branch must be signed and must share the folder's first entry. The branch
// must not bring back a signer or a zone key that the folder's branch has removed, since a thief
// could otherwise undo the removal. Errors: those of Pull, CodeDenied.
func (z *Zone) Fork(ctx context.Context, control api.ControlClient) (*Fork, error) {
	other := guard.New(z.Name())
	chain, err := fetch(ctx, control, other)
	if err != nil {
		return nil, err
	}
	shared, most := uint64(0), min(other.Length(), z.charter.Length())
	for shared < most && other.PinAt(shared+1) == z.charter.PinAt(shared+1) {
		shared++
	}
	if shared == most {
		return nil, nil
	}
	refuse := func(why string) error {
		return warden.Hint(warden.Errorf(warden.CodeDenied, "discarding entries of zone "+z.Name(), "%s", why),
			"ask the other signers; if the managers' chain is right, take their folder, "+
				"and otherwise start a new chain with `wardenctl zone guard --replace "+z.Name()+"`. Every node then needs the new pin")
	}
	if shared == 0 {
		return nil, refuse("the managers' chain has another first entry")
	}
	f := &Fork{z, write{charter: other, entries: chain[shared:]}, history(z.entries)[shared:], history(chain)[shared:]}
	was, now := f.ours[0].under, z.charter.Rules()
	if narrowed(was.Owners, now.Owners) || narrowed(was.Deployers, now.Deployers) || !proto.Equal(was.Key, now.Key) {
		return nil, refuse("the folder's entries remove a signer, raise a threshold or replace the zone key, and the managers' branch would undo that")
	}
	return f, nil
}

// narrowed reports whether some keys that could sign an entry have lost that power.
func narrowed(was, now *api.Signers) bool {
	return now.Threshold > was.Threshold || slices.ContainsFunc(was.Keys, func(old *api.Signer) bool {
		return !slices.ContainsFunc(now.Keys, func(s *api.Signer) bool { return bytes.Equal(s.Key, old.Key) })
	})
}

// String describes both branches.
func (f *Fork) String() string {
	return "The folder gives up:\n" + logOf(f.ours) + "\nThe folder takes from the managers:\n" + logOf(f.theirs)
}

// Take replaces the folder's branch. A Pull then gets the specs and values.
func (f *Fork) Take(ctx context.Context) error { return f.zone.commit(ctx, f.change) }

// Successor drafts the first entry of a new chain, with the rules and with the lines of the
// charter. It leaves out restores and moves of volumes, the orders that cannot run, and the older
// versions that the folder lacks. leftOut gives the reason for each. Errors: those of Value,
// CodeNotFound for a missing spec.
func (z *Zone) Successor(rules *api.CharterRules) (d *guard.Draft, leftOut []error, err error) {
	c, d := z.charter, guard.New(z.Name()).Draft()
	d.SetRules(rules)
	for _, n := range c.Networks() {
		d.AddNetwork(n)
	}
	for _, v := range c.Volumes() {
		if v.To == "" {
			d.AddVolume(v)
		} else {
			leftOut = append(leftOut, warden.Errorf(warden.CodeInvalid, guard.VolumeText(v), "a restore or a move must be signed again"))
		}
	}
	for _, v := range c.Values() {
		switch stored, err := z.Value(guard.HashOf(v.Hash)); {
		case err == nil:
			d.AddStored(v, stored)
		case v == c.Value(v.Config, v.Name, 0):
			return nil, nil, warden.Wrap(ValueName(v), err)
		default:
			leftOut = append(leftOut, warden.Wrap(ValueName(v), err))
		}
	}
	for _, o := range slices.Backward(c.AllOrders()) {
		if _, err := z.readBlob(specsDir, o.Hash); err != nil {
			return nil, nil, warden.Wrap(orderName(o.Line()), err)
		}
		if err := c.CheckRunnable(o); err != nil {
			leftOut = append(leftOut, warden.Wrap(orderName(o.Line()), err))
		} else if _, err := d.AddOrder(o.Spec); err != nil {
			return nil, nil, err
		}
	}
	return d, leftOut, nil
}
