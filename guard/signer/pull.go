package signer

import (
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/guard"
)

// hashesMax bounds the specs, and the values, that one request asks for.
const hashesMax = 256

// Pull stores the managers' entries that continue the folder's chain, and the specs and values that
// the folder lacks. Managers that are behind the folder are no error. Errors: CodeNotFound if the
// folder or the managers have no charter, CodeConflict if the managers have another branch, those
// of guard.Charter.Append, and those of the calls.
func (z *Zone) Pull(ctx context.Context, control api.ControlClient) error {
	if z.charter.Length() == 0 {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the guard folder has no charter of zone %s", z.Name()),
			"get the pin from a signer, never from a manager, and run `wardenctl zone pull "+z.Name()+" --pin PIN`")
	}
	return z.PullPinned(ctx, control, z.charter.Pin())
}

// PullPinned is like Pull, but stores nothing unless the chain contains the pin. The pin lets an
// empty folder trust a first entry. Errors: those of Pull, CodeUnauthentic.
func (z *Zone) PullPinned(ctx context.Context, control api.ControlClient, pin guard.Hash) error {
	next := z.charter.Clone()
	entries, err := fetch(ctx, control, next)
	if err != nil {
		return err
	}
	if !next.Contains(pin) {
		return warden.Hint(warden.Errorf(warden.CodeUnauthentic, "", "the managers' chain of zone %s does not contain pin %s", z.Name(), pin.Short()),
			"check the pin; if the managers are behind, a signer runs `wardenctl zone push "+z.Name()+"`")
	}
	if len(entries) > 0 {
		if err := z.commit(ctx, write{charter: next, entries: entries}); err != nil {
			return err
		}
	}
	return z.pullMissing(ctx, control)
}

// fetch appends the managers' further entries to c, and returns them.
func fetch(ctx context.Context, control api.ControlClient, c *guard.Charter) (entries []*api.SignedEntry, err error) {
	for {
		reply, err := control.ReadCharter(ctx, &api.ReadCharterRequest{Zone: c.Zone(), After: c.Length()})
		emptyChain := err == nil && reply.GetProgress().GetLength() == 0
		if isNotFound(err) || emptyChain {
			return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the managers say that zone %s is not guarded", c.Zone()),
				"check that this is the right cluster; after a restore, or for a new cluster, run `wardenctl zone push "+c.Zone()+"`")
		}
		if err != nil {
			return nil, err
		}
		for _, entry := range reply.GetPart().GetEntries() {
			if err := c.Append(entry); warden.CodeOf(err) == warden.CodeConflict {
				return nil, otherBranch(c.Zone())
			} else if err != nil {
				return nil, warden.Wrap("reading the managers' chain", err)
			}
			entries = append(entries, entry)
		}
		if len(reply.GetPart().GetEntries()) == 0 || c.Length() >= reply.Progress.Length {
			return entries, checkBranch(c, reply.Progress)
		}
	}
}

func isNotFound(err error) bool {
	return err != nil && warden.CodeOf(api.FromError(err)) == warden.CodeNotFound
}

// checkBranch refuses managers whose newest entry differs from c's entry with the same number.
func checkBranch(c *guard.Charter, p *api.CharterProgress) error {
	if p.GetLength() <= c.Length() && c.PinAt(p.GetLength()) != guard.HashOf(p.GetPin()) {
		return otherBranch(c.Zone())
	}
	return nil
}

func otherBranch(zone string) error {
	return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the managers and the guard folder have different chains for zone %s", zone),
		"first update the folder from version control. If another signer signed at the same time as you, "+
			"give up your entries with `wardenctl zone pull --discard "+zone+
			"`. If you have just made a new charter, overwrite the managers' chain with `wardenctl zone push --replace "+zone+"`")
}

// pullMissing stores the missing specs and values that the managers have.
func (z *Zone) pullMissing(ctx context.Context, control api.ControlClient) error {
	orders, lines := z.Missing()
	specs, values := wanted{}, wanted{}
	for _, o := range orders {
		specs[o.Hash] = true
	}
	for _, v := range lines {
		values[guard.HashOf(v.Hash)] = true
	}
	for len(specs)+len(values) > 0 {
		request := &api.ReadCharterRequest{Zone: z.Name(), After: z.charter.Length(), Specs: specs.some(), Values: values.some()}
		reply, err := control.ReadCharter(ctx, request)
		if err != nil {
			return err
		}
		w := write{charter: z.charter.Clone(), specs: specs.take(reply.GetPart().GetSpecs()), values: values.take(reply.GetValues())}
		if len(w.specs)+len(w.values) == 0 {
			specs.giveUp(request.Specs)
			values.giveUp(request.Values)
		} else if err := z.commit(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// wanted is a set of hashes whose bytes a manager may have.
type wanted map[guard.Hash]bool

func (w wanted) some() (hashes [][]byte) {
	for h := range w {
		hashes = append(hashes, h.Bytes())
		if len(hashes) == hashesMax {
			break
		}
	}
	return hashes
}

// take returns the blobs that are wanted, and removes them from the set.
func (w wanted) take(blobs [][]byte) [][]byte {
	return slices.DeleteFunc(slices.Clone(blobs), func(blob []byte) bool {
		h := guard.Sum(blob)
		defer delete(w, h)
		return !w[h]
	})
}

func (w wanted) giveUp(hashes [][]byte) {
	for _, h := range hashes {
		delete(w, guard.HashOf(h))
	}
}
