package main

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/signer"
)

func zoneSignCommand(c *cli) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sign [flags] FILE",
		Short: "Read and sign a change that somebody has proposed for a guarded zone",
		Long: `Show the change that --propose has written to FILE, and sign it. If more signatures are needed, yours is added to FILE, which you hand to the next
signer. The last signer's command stores the entry in the guard folder and carries the change out. It does not wait for tasks.

The command first pulls the zone's newer entries. It shows the size of a secret, but not its value. Without a terminal, the command shows the change
and fails, unless you pass --yes. If the zone gets another entry before the last signature, propose the change again.`,
		Example:           "  wardenctl service update --image nginx:1.29 --propose web.change web\n  wardenctl zone sign web.change",
		Args:              takes(1, 1),
		ValidArgsFunction: fileNames,
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			p, err := readProposal(args[0])
			if err != nil {
				return err
			}
			z, r, err := c.reviewProposal(ctx, d, p)
			if err != nil {
				return err
			}
			rest, err := c.cosign(ctx, d, z, r, p)
			if err != nil {
				return err
			}
			if !rest.Complete() {
				return c.saveProposal(args[0], p, rest)
			}
			if err := z.Store(ctx, p); err != nil {
				return err
			}
			if err := pushStored(ctx, d, z, false); err != nil {
				return err
			}
			return c.carryOut(ctx, d, z, r)
		}),
	}
	c.yesFlag(cmd, "sign without asking")
	return cmd
}

// reviewProposal checks a proposal against the newest charter of its zone.
func (c *cli) reviewProposal(ctx context.Context, d *daemon, p *api.Proposal) (*signer.Zone, *guard.Review, error) {
	entry := &api.CharterEntry{}
	if proto.Unmarshal(p.Entry.Body, entry) != nil {
		return nil, nil, warden.Errorf(warden.CodeInvalid, "reading the proposal", "the entry is malformed")
	}
	z, err := c.charterOf(entry.Zone)
	if err == nil {
		err = c.pull(ctx, d, z)
	}
	switch {
	case err != nil:
		return nil, nil, err
	case z.Charter().Contains(guard.Sum(p.Entry.Body)):
		return nil, nil, warden.Hint(warden.Errorf(warden.CodeExists, "", "the proposal is already entry %d of zone %s", entry.Number, z.Name()),
			"if the cluster lacks the change, run `wardenctl zone push "+z.Name()+"`")
	case z.Outdates(p):
		return nil, nil, warden.Hint(warden.Errorf(warden.CodeConflict, "", "the proposal is outdated, because another change has become entry %d of zone %s", entry.Number, z.Name()),
			"ask the proposer to repeat the command with --propose")
	}
	r, err := z.Charter().Review(p)
	if warden.CodeOf(err) == warden.CodeConflict {
		err = warden.Hint(err, "the proposer has entries that you lack: update the guard folder from version control")
	}
	return z, r, err
}

// cosign shows a proposal, also to a user who cannot sign it, and adds the user's signature. It
// returns the signatures that are still missing.
func (c *cli) cosign(ctx context.Context, d *daemon, z *signer.Zone, r *guard.Review, p *api.Proposal) (guard.Tally, error) {
	err := c.needsAnswer()
	var key *signer.Key
	rest := r.Tally
	if err == nil && !rest.Complete() {
		if key, err = c.keyFor(ctx, r); err == nil {
			rest = tallyWith(r, key)
		}
	}
	if err == nil && rest.Complete() {
		err = d.checkPushable(ctx, r.After)
	}
	if err == nil && key != nil {
		return rest, c.showAndSign(ctx, z, r, p, key)
	}
	defer c.signing.deadline.pause()()
	if err := cmp.Or(c.showEntry(z, r), err); err != nil {
		return r.Tally, err
	}
	return r.Tally, c.confirm(ctx, "The entry has all its signatures. Carry it out?")
}
