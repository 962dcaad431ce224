package zones

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/settings"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/clients/specrule"
)

// founding holds the flags of "zone guard".
type founding struct {
	c                 *cli.Run
	keyOut, keyFile   string
	replace, harden   bool
	owners, deployers signersChange
	pools             []string
	zone              api.CreateZoneRequest
	unsigned          api.UpdateZoneRequest // the settings that no charter has
}

func guardCommand(c *cli.Run) *cobra.Command {
	f := &founding{c: c}
	cmd := &cobra.Command{
		Use:   "guard [flags] ZONE",
		Short: "Make a zone whose nodes run only what its signers have signed",
		Long: `Make a guarded zone. Its nodes run only what the zone's signers have signed, and no manager can open its secrets.
The zone must be new or empty. Run the command on your own machine, never on a manager.

The command writes the first entry of the zone's charter to the folder --guard-dir, writes the zone key to --key-out, and prints
the pin. Hosts join with the pin and the zone key. The context remembers the folder and --sign-key.

Owners sign the rules, and deployers sign what runs. Keep a spare owner's key offline. Read the full help before you use --replace.

# Signers
Owners sign the rules: the signers, the policy and the zone key. Deployers sign services, secrets, configs and networks. Your own
key gets both roles, and --owner and --deployer add others. Keep a spare owner's key offline. Owners choose the deployers, so
raise --owner-threshold together with --deployer-threshold. The policy comes only from the flags, which
"wardenctl help --full zone create" explains. A guarded zone has no exec and no read-only API.

# Zone key
--replace is for lost or stolen keys of owners. It starts a new charter with the zone key, the policy and the lines that the
folder has, but with only the signers that you name. Each node then needs "wardenctl swarm guard PIN". The folder may have pulled
a thief's entries, so read "wardenctl zone charter --log" first, and pass your own copy of the zone key with --key.`,
		Example: `  wardenctl zone guard --guard-dir ./charters --sign-key ~/.ssh/warden --key-out pci.key --hardened pci
  wardenctl zone guard --key-out pci.key --owner bob.pub --owner carol.pub --owner-threshold 2 --deployer bob.pub --deployer-threshold 2 pci
  wardenctl zone guard --replace --key pci.key --sign-key ~/.ssh/warden-new --deployer ci.pub pci`,
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.FirstName(api.Kind_KIND_ZONE, opt.NoFiles),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			policy := cmp.Or(f.zone.TaskPolicy, &api.TaskPolicy{})
			var noExec *bool
			if cmd.Flags().Changed("exec") {
				// A guarded zone never allows exec, so its charter does not say so.
				noExec, policy.ExecForbidden = new(policy.ExecForbidden), false
			}
			switch {
			case args[0] == warden.DefaultZone:
				return opt.Usage(cmd, "zone %s cannot be guarded, because hosts join that zone by default", args[0])
			case !f.replace && (f.keyOut == "" || f.keyOut == "-"):
				return opt.Usage(cmd, "--key-out must name a new file for the zone key")
			case !f.replace && f.keyFile != "":
				return opt.Usage(cmd, "--key needs --replace")
			case f.replace && (f.keyOut != "" || f.zone.HostNetworkForbidden || len(f.zone.HostPorts)+len(f.pools)+proto.Size(policy) > 0):
				return opt.Usage(cmd,
					"--replace keeps the zone key, the policy and the address pools; change them afterwards with `wardenctl zone update`")
			}
			if f.zone.OfflineLimitNs != 0 {
				f.unsigned.OfflineLimitNs = &f.zone.OfflineLimitNs
			}
			if cmd.Flags().Changed("lost-volume") {
				f.unsigned.WaitForLostVolumes = &f.zone.WaitForLostVolumes
			}
			warnOfFraming(c, cmd.Flags())
			return cmp.Or(checkGuardable(noExec, &policy.ReadApi), api.CheckOfflineLimit(f.zone.OfflineLimitNs))
		},
		RunE: c.With(f.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&f.keyOut, "key-out", "", "write the zone key to the new `FILE`, outside the guard folder")
	flags.StringVar(&f.keyFile, "key", "", "with --replace, fail unless the folder's zone key is the newest key in `FILE`")
	flags.BoolVar(&f.replace, "replace", false, "start a new charter with the same zone key and lines, and with other signers")
	flags.StringArrayVar(&f.owners.add, "owner", nil, "`FILE` with the public SSH key of another owner (repeatable)")
	flags.StringArrayVar(&f.deployers.add, "deployer", nil, "`FILE` with the public SSH key of another deployer (repeatable)")
	f.owners.thresholdFlag(flags, "owner", " (default 1)")
	f.deployers.thresholdFlag(flags, "deployer", " (default 1)")
	flags.StringSliceVar(&f.pools, "address-pool", nil,
		"`PREFIX` in which nodes accept the addresses of tasks (repeatable; default: the cluster's pools, if they are private)")
	// A guarded zone has no audiences.
	settings.Zone.Only(func(r *settings.Row) bool {
		return r.Signed() && r.Key != "audience" || r.Key == "offline-limit" || r.Key == "lost-volume"
	}).Flags(flags, &f.zone)
	hardenedFlag(cmd, &f.harden)
	flags.MarkHidden("exec")
	flags.MarkHidden("docker-api")
	c.YesFlag(cmd, "sign without asking")
	return cmd
}

func (f *founding) run(ctx context.Context, d *cli.Daemon, args []string) error {
	c := f.c
	dir, err := c.GuardDir()
	if err != nil {
		return err
	}
	z, err := signer.OpenZone(dir, args[0])
	if err != nil {
		return err
	}
	const hint = "ask for that role. An admin can also run the command and name your key with --owner, but then becomes an owner " +
		"and a deployer too, until you run `wardenctl zone update --owner-rm KEY --deployer-rm KEY ZONE`"
	if err := signing.NeedsAdmin(ctx, d, "start a charter", hint); err != nil {
		return err
	}
	steps := replacedSteps
	if f.replace {
		err = f.restart(ctx, d, z)
	} else {
		steps, err = foundedSteps, f.start(ctx, d, z, dir)
	}
	if err != nil {
		return err
	}
	signing.RememberSigner(ctx, c, d)
	if err := signing.PushStored(ctx, d, z, f.replace); err != nil {
		return err
	}
	c.Println(z.Charter().Pin())
	fmt.Fprintf(c.Stderr, steps, z.Name(), ui.Clean(dir), z.Charter().Pin(), ui.Clean(f.keyOut))
	if proto.Size(&f.unsigned) > 0 {
		f.unsigned.Reference = z.Name()
		_, err = d.Control.UpdateZone(ctx, &f.unsigned)
	}
	return err
}

const foundedSteps = `Zone %[1]s is guarded. Next steps:
  1. Put %[2]s under version control, and share it with the other signers and CI.
  2. Copy %[4]s to each fresh host, but never to or through a manager. The file opens all secrets of the zone.
  3. Get a token with "wardenctl swarm join-token --zone %[1]s worker", and add these flags to "swarm join":
       --guard %[3]s --guard-key FILE
  4. Check the hosts with "wardenctl zone verify %[1]s".
`

const replacedSteps = `Zone %[1]s has a new charter. Each node obeys the old signers until it gets the new pin. Next steps:
  1. On each node, run: wardenctl swarm guard %[3]s
  2. Give the new pin to the hosts that join by themselves.
  3. Commit %[2]s, so that the other signers and CI get the new charter.
  4. Check the hosts with "wardenctl zone verify %[1]s".
`

// start writes the zone key, and then the first entry.
func (f *founding) start(ctx context.Context, d *cli.Daemon, z *signer.Zone, dir string) error {
	if z.Charter().Length() > 0 {
		return warden.Hint(warden.Errorf(warden.CodeExists, "", "the guard folder already has a charter of zone %s", z.Name()),
			"upload it with `wardenctl zone push "+z.Name()+"`; if the owners' keys are lost, use --replace")
	}
	if err := cmp.Or(signing.CheckNewKeyFile(f.keyOut, dir), f.checkUnused(ctx, d, z.Name())); err != nil {
		return err
	}
	keys, err := guard.NewKeys(z.Name())
	if err != nil {
		return err
	}
	rules := &api.CharterRules{Key: keys.Public(), HostNetworkForbidden: f.zone.HostNetworkForbidden,
		HostPorts: api.ChangeHostPorts(nil, nil, f.zone.HostPorts)}
	if rules.TaskPolicy, err = f.zone.TaskPolicy.Normalized(); err != nil {
		return err
	}
	if err := cmp.Or(signing.CheckHostPortCount(rules), specrule.CheckZoneIPv6(rules.TaskPolicy)); err != nil {
		return err
	}
	warnOfEgress(f.c, z.Name(), nil, rules.TaskPolicy, &api.UpdateZoneRequest{EgressAdd: f.zone.TaskPolicy.GetEgressAllowed()})
	if rules.AddressPools, err = f.addressPools(ctx, d); err != nil {
		return err
	}
	key, err := f.setSigners(ctx, rules)
	if err != nil {
		return err
	}
	draft := z.Charter().Draft()
	draft.SetRules(rules)
	p, err := f.signFirst(ctx, z, draft, key)
	if err != nil {
		return err
	}
	if err := signing.CreateKeyFile(f.keyOut, keys); err != nil {
		return err
	}
	return warden.Hint(z.Store(ctx, p),
		"unless `wardenctl zone charter "+z.Name()+"` shows zone key "+guard.KeyID(rules.Key)+", remove "+f.keyOut+" and start again")
}

// restart pulls nothing, because a thief of the old keys may have signed the managers' entries.
func (f *founding) restart(ctx context.Context, d *cli.Daemon, z *signer.Zone) error {
	if _, err := f.c.CharterOf(z.Name()); err != nil {
		return err
	}
	if err := f.checkKeptKey(z); err != nil {
		return err
	}
	rules := api.Clone(z.Charter().Rules())
	key, err := f.setSigners(ctx, rules)
	if err != nil {
		return err
	}
	draft, leftOut, err := z.Successor(rules)
	if err != nil {
		return err
	}
	for _, why := range leftOut {
		f.c.Warn("the new charter leaves out %v", why)
	}
	signing.WarnOfReplacement(ctx, f.c, d, z.Charter(), rules)
	p, err := f.signFirst(ctx, z, draft, key)
	if err != nil {
		return err
	}
	return z.Restart(ctx, p)
}

// checkKeptKey compares the folder's zone key with --key. A thief of the owners' keys can sign a
// zone key, and any command may have pulled that entry.
func (f *founding) checkKeptKey(z *signer.Zone) error {
	kept := z.Charter().Rules().Key
	if f.keyFile == "" {
		f.c.Warn("the new charter keeps zone key %s; if a thief put that key in the charter, the thief can open all new secrets, "+
			"so check the key with --key FILE", guard.KeyID(kept))
		return nil
	}
	keys, err := signing.ReadKeyFile(f.keyFile)
	if err != nil || proto.Equal(keys.Public(), kept) {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongKey, "", "the guard folder has zone key %s, but the newest key in %s is %s",
		guard.KeyID(kept), f.keyFile, guard.KeyID(keys.Public())),
		"read `wardenctl zone charter --log "+z.Name()+"`; if a thief has signed entries, restore the folder as it was before those entries")
}

func (f *founding) signFirst(ctx context.Context, z *signer.Zone, draft *guard.Draft, key *signer.Key) (*api.Proposal, error) {
	p, r, err := signing.ReviewDraft(guard.New(z.Name()), draft)
	if err != nil {
		return nil, err
	}
	return p, signing.ShowAndSign(ctx, f.c, z, r, p, key)
}

// checkUnused finds the common reasons for which managers refuse a first entry, before a file is
// written.
func (f *founding) checkUnused(ctx context.Context, d *cli.Daemon, name string) error {
	z, err := signing.ZoneNamed(ctx, d, name)
	if z == nil {
		return err
	}
	if z.Guard != nil {
		return warden.Hint(warden.Errorf(warden.CodeExists, "", "zone %s is already guarded", name),
			"get the guard folder from a signer, or run `wardenctl zone pull "+name+" --pin PIN`")
	}
	for n, err := range d.NodesOf(ctx, name) {
		return cmp.Or(err, warden.Hint(warden.Errorf(warden.CodeInUse, "guarding zone "+name, "node %s is in the zone", n.GetHostname()),
			"guard a new or empty zone: managers have already had access to everything in this zone"))
	}
	return f.warnOfLoss(z)
}

// warnOfLoss names the settings of an existing zone that the flags do not repeat. The command does
// not copy them, because a manager would then choose what is signed.
func (f *founding) warnOfLoss(z *api.Zone) (err error) {
	next := api.Clone(z)
	next.HostNetworkForbidden, next.HostPorts = f.zone.HostNetworkForbidden, api.ChangeHostPorts(nil, nil, f.zone.HostPorts)
	if next.TaskPolicy, err = f.zone.TaskPolicy.Normalized(); err != nil {
		return err
	}
	var lost []string
	var advice string
	for _, change := range settings.DiffZone(z, next, nil, nil) {
		// A guarded zone never allows exec, and a default is no loss.
		if change.Service != "" || change.Key == "exec" || len(change.Export(z)) == 0 {
			continue
		}
		for _, text := range change.Removed {
			lost = append(lost, change.Key+" "+text)
		}
		if settings.Hardened[change.Key] != "" && !f.harden {
			advice = "; to keep the zone hardened, add --hardened, or run `wardenctl zone update --hardened " + z.Name + "` afterwards"
		}
	}
	if len(lost) > 0 {
		f.c.Warn("the policy comes only from this command's flags, so zone %s loses: %s%s", z.Name, strings.Join(lost, ", "), advice)
	}
	return nil
}

// setSigners fills in the owners and the deployers, and returns the user's own key. It never picks
// an arbitrary key of ssh-agent, since a login key may get forwarded to a manager.
func (f *founding) setSigners(ctx context.Context, rules *api.CharterRules) (*signer.Key, error) {
	rules.Owners, rules.Deployers = &api.Signers{Threshold: 1}, &api.Signers{Threshold: 1}
	if err := cmp.Or(f.owners.apply(rules.Owners, "owner"), f.deployers.apply(rules.Deployers, "deployer")); err != nil {
		return nil, err
	}
	key, err := signing.NamedKey(ctx, f.c)
	if err != nil {
		return nil, err
	}
	if key == nil {
		held, _ := signer.AgentKeys(ctx)
		i := slices.IndexFunc(held, func(k *signer.Key) bool { return guard.Find(rules.Owners, k.Public) != nil })
		if i < 0 {
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "", "a guarded zone needs your SSH key"),
				"make a key for this purpose alone with `ssh-keygen -t ed25519 -f FILE`, and add --sign-key FILE")
		}
		key = held[i]
	}
	addSigner(rules.Owners, key.Signer())
	addSigner(rules.Deployers, key.Signer())
	return key, nil
}

// addressPools returns the pools to sign. It takes only private ranges from a manager. Nodes route
// the pools to tasks, so a manager can divert the calls to any outside host in a pool. Only the
// signer knows which private ranges have such hosts, and sees the pools before signing.
func (f *founding) addressPools(ctx context.Context, d *cli.Daemon) ([]string, error) {
	cluster, err := d.ClusterBasics(ctx)
	if err != nil {
		return nil, err
	}
	if len(f.pools) > 0 {
		signing.WarnOfPools(f.c, cluster, f.pools)
		return f.pools, nil
	}
	for _, pool := range cluster.GetAddressPools() {
		if !api.WithinAny(pool, "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16") {
			return nil, warden.Hint(warden.Errorf(warden.CodeDenied, "", "the managers name the address pool %q, which is not a private range",
				warden.Clip(pool)),
				"if you have chosen this pool yourself, name all pools with --address-pool")
		}
	}
	return cluster.GetAddressPools(), nil
}
