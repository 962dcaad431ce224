package signing

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/durable"
)

// Sign shows a draft, signs it, stores the signed entry in the guard folder, and pushes the charter
// to the cluster. The caller then makes any API calls that the change needs, as in a zone that is
// not guarded. With --propose, Sign at most writes a proposal file, and returns false. An empty
// draft needs no signature, but an earlier entry may still need to be pushed.
func Sign(ctx context.Context, c *cli.Run, d *cli.Daemon, z *signer.Zone, draft *guard.Draft) (signed bool, err error) {
	if draft.Empty() {
		if Proposes(c) {
			fmt.Fprintln(c.Stderr,
				"wardenctl: nothing needs a signature, so no proposal was written; to make changes that need no signature, "+
					"repeat the command without --propose")
			return false, nil
		}
		err := z.Push(ctx, d.Control, false)
		return err == nil, err
	}
	p, r, err := ReviewDraft(z.Charter(), draft)
	if err != nil {
		return false, err
	}
	if Proposes(c) {
		return false, writeProposal(ctx, c, z, r, p)
	}
	key, err := keyFor(ctx, c, r)
	if err != nil {
		return false, err
	}
	if rest := tallyWith(r, key); !rest.Complete() {
		return false, warden.Hint(warden.Errorf(warden.CodeDenied, "", "besides you, %s must sign this change of zone %s",
			rest.Lacks(), z.Name()),
			"repeat the command with --propose FILE, and let the others run `wardenctl zone sign FILE`")
	}
	if err := checkPushable(ctx, d, r); err != nil {
		return false, err
	}
	if err := ShowAndSign(ctx, c, z, r, p, key); err != nil {
		return false, err
	}
	if err := z.Store(ctx, p); err != nil {
		return false, err
	}
	err = PushStored(ctx, d, z, false)
	return err == nil, err
}

// ReviewDraft returns the unsigned entry of a draft, and what the entry does to the charter.
func ReviewDraft(base *guard.Charter, draft *guard.Draft) (*api.Proposal, *guard.Review, error) {
	p, err := draft.Propose(time.Now())
	if err != nil {
		return nil, nil, err
	}
	r, err := base.Review(p)
	return p, r, err
}

// ShowAndSign is the only place where wardenctl signs an entry. r is the review of p.
func ShowAndSign(ctx context.Context, c *cli.Run, z *signer.Zone, r *guard.Review, p *api.Proposal, key *signer.Key) error {
	defer c.Signing.Deadline.Pause()()
	if err := showEntry(c, z, r); err != nil {
		return err
	}
	if err := c.Confirm(ctx, "Sign as "+signer.Names(key.Signer())+"?"); err != nil {
		return err
	}
	if guard.NeedsTouch(key.Public) {
		fmt.Fprintln(c.Stderr, "Touch your FIDO token to sign.")
	}
	return key.Sign(ctx, p.Entry, c.Passphrase)
}

// PushStored pushes the charter after the folder has got a new entry. It first deletes the
// digests of the secrets that the entry has removed.
func PushStored(ctx context.Context, d *cli.Daemon, z *signer.Zone, replace bool) error {
	userMemory().Prune(z)
	err := d.Explain(ctx, z.Push(ctx, d.Control, replace))
	hint := "the entry is signed, and stays in the guard folder; finish the change with `wardenctl zone push " + z.Name()
	switch {
	case replace:
		hint += " --replace`"
	case warden.CodeOf(err) == warden.CodeConflict:
		hint += "`, or, if another signer was faster, give the entry up with `wardenctl zone pull --discard " + z.Name() + "`"
	case warden.CodeOf(err) == warden.CodeDenied:
		hint += "`; if you lack the role, " + unpushedHint(z.Name())
	default:
		hint += "`"
	}
	return warden.Hint(warden.Wrap(fmt.Sprintf("pushing entry %d of zone %s", z.Charter().Length(), z.Name()), err), hint)
}

// writeProposal writes the file of --propose. The proposer needs no key. A proposer whose signature
// would complete the entry does not sign, because a complete entry must be in the folder first.
func writeProposal(ctx context.Context, c *cli.Run, z *signer.Zone, r *guard.Review, p *api.Proposal) error {
	path, rest := c.Signing.Propose, r.Tally
	if _, err := os.Lstat(path); err == nil {
		if old, err := ReadProposal(path); err != nil || !z.Outdates(old) {
			return warden.Hint(warden.Errorf(warden.CodeExists, "writing the proposal", "%s exists", path), "name another file, or delete this one")
		}
	}
	switch key, err := keyFor(ctx, c, r); {
	case err != nil && warden.CodeOf(err) != warden.CodeDenied:
		return err
	case err != nil:
		c.Warn("the proposal has no signature: %v", err)
		fallthrough
	case tallyWith(r, key).Complete():
		if err := showEntry(c, z, r); err != nil {
			return err
		}
	default:
		if err := ShowAndSign(ctx, c, z, r, p, key); err != nil {
			return err
		}
		rest = tallyWith(r, key)
	}
	return saveProposal(c, path, p, rest)
}

func saveProposal(c *cli.Run, path string, p *api.Proposal, rest guard.Tally) error {
	if err := durable.WriteFile(path, signer.FormatProposal(p), 0o644); err != nil {
		return err
	}
	fmt.Fprintf(c.Stderr, "Nothing has changed yet: %s must run `wardenctl zone sign %s`.\n", rest.Lacks(), ui.ShellValue(path))
	return nil
}

func ReadProposal(path string) (*api.Proposal, error) {
	data, err := ui.ReadFile("reading the proposal", path, signer.ProposalMax)
	if err != nil {
		return nil, err
	}
	p, err := signer.ParseProposal(data)
	return p, warden.Hint(warden.Wrap("reading the proposal "+path, err), "name a file that --propose has written")
}

// NamedKey returns the key of --sign-key or its defaults, or nil if no key is named.
func NamedKey(ctx context.Context, c *cli.Run) (*signer.Key, error) {
	_, path, err := c.SignerPaths()
	if err == nil && path != "" && c.Signing.Key == nil {
		defer c.Signing.Deadline.Pause()()
		c.Signing.Key, err = signer.OpenKey(ctx, path, c.Passphrase)
	}
	return c.Signing.Key, err
}

// keyFor returns a key whose signature the entry needs. Errors: CodeDenied if the user has none.
func keyFor(ctx context.Context, c *cli.Run, r *guard.Review) (*signer.Key, error) {
	counts := func(k *signer.Key) bool {
		rest := tallyWith(r, k)
		return rest.Owners < r.Tally.Owners || rest.Deployers < r.Tally.Deployers
	}
	key, err := NamedKey(ctx, c)
	var why string
	switch {
	case err != nil || key != nil && counts(key):
		return key, err
	case key == nil:
		held, err := signer.AgentKeys(ctx)
		if i := slices.IndexFunc(held, counts); i >= 0 {
			return held[i], nil
		}
		if why = "ssh-agent has no such key"; err != nil {
			why = "no key is named, and no ssh-agent answers"
		}
	case hasSigned(r, key):
		why = "key " + signer.Names(key.Signer()) + " has already signed"
	default:
		why = "key " + signer.Names(key.Signer()) + " does not have that role"
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeDenied, "", "%s must sign this change of zone %s, but %s", r.Tally.Lacks(),
		r.Entry.Zone, why),
		"name a signer's key with --sign-key FILE, or load one with `ssh-add`; `wardenctl zone charter "+r.Entry.Zone+"` lists the signers")
}

func hasSigned(r *guard.Review, key *signer.Key) bool {
	return guard.Find(&api.Signers{Keys: r.Tally.Signed}, key.Public) != nil
}

// tallyWith predicts which signatures the entry lacks once the key has signed. Pure.
func tallyWith(r *guard.Review, key *signer.Key) guard.Tally {
	rest, rules := r.Tally, r.Before.Rules()
	if rules == nil {
		rules = r.Entry.Rules
	}
	if hasSigned(r, key) {
		return rest
	}
	if guard.Find(rules.Owners, key.Public) != nil {
		rest.Owners = max(0, rest.Owners-1)
	}
	if guard.Find(rules.Deployers, key.Public) != nil {
		rest.Deployers = max(0, rest.Deployers-1)
	}
	return rest
}
