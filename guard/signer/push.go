package signer

import (
	"context"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
)

// Push uploads the stored entries and specs that the managers lack. With replace, the folder's
// chain takes the place of the managers' chain. Success is only a manager's word. Errors:
// CodeConflict if the managers have another branch, and those of the calls.
func (z *Zone) Push(ctx context.Context, control api.ControlClient, replace bool) error {
	var progress *api.CharterProgress
	if !replace {
		reply, err := control.ReadCharter(ctx, &api.ReadCharterRequest{Zone: z.Name(), After: z.charter.Length()})
		if err != nil && !isNotFound(err) {
			return err
		}
		progress = reply.GetProgress()
	}
	// Each round sends something new, so no manager can keep the loop going.
	sent := map[guard.Hash]bool{}
	for {
		if err := checkBranch(z.charter, progress); err != nil {
			return err
		}
		if progress.GetLength() > z.charter.Length() {
			// Only the further entries can show that the longer chain contains the folder's chain.
			if _, err := fetch(ctx, control, z.charter.Clone()); err != nil {
				return err
			}
		}
		part, first, err := z.nextPart(progress)
		switch {
		case err != nil || proto.Size(part) == 0:
			return err
		case sent[first]:
			return warden.Errorf(warden.CodeUnavailable, "", "the managers did not store the uploaded charter of zone %s", z.Name())
		}
		sent[first] = true
		progress, err = control.PushCharter(ctx, &api.PushCharterRequest{Zone: z.Name(), Part: part, Replace: replace})
		if err != nil {
			return err
		}
		replace = false
	}
}

// nextPart returns what the managers need next, and the hash of the part's first item.
func (z *Zone) nextPart(p *api.CharterProgress) (part *api.CharterPart, first guard.Hash, err error) {
	part, size := &api.CharterPart{}, 0
	if p.GetLength() < z.charter.Length() {
		for _, entry := range z.entries[p.GetLength():] {
			part.Entries = append(part.Entries, entry)
			size += proto.Size(entry)
			if size >= guard.PartBytes {
				break
			}
		}
		// The specs travel with their entries as far as they fit. An interrupted push would
		// otherwise leave a charter that no node can adopt.
		for _, entry := range part.Entries {
			for _, line := range guard.EntryOf(entry).Add.GetOrders() {
				if o := z.charter.Order(guard.HashOf(line.Hash)); o != nil && o.Encoded != nil && size < guard.PartBytes {
					part.Specs, size = append(part.Specs, o.Encoded), size+len(o.Encoded)
				}
			}
		}
		return part, z.charter.PinAt(p.GetLength() + 1), nil
	}
	for _, h := range p.GetMissingSpecs() {
		o := z.charter.Order(guard.HashOf(h))
		if o == nil || size >= guard.PartBytes {
			continue
		}
		spec, err := z.readBlob(specsDir, o.Hash)
		if err != nil {
			return nil, first, warden.Wrap("service "+o.Service, err)
		}
		if size == 0 {
			first = o.Hash
		}
		part.Specs, size = append(part.Specs, spec), size+len(spec)
	}
	return part, first, nil
}
