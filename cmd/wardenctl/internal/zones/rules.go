package zones

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/signing"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/clients/specrule"
	"warden/internal/typed"
)

const rulesHelp = `

# Guarded zones
In a guarded zone, the owners sign every change except --offline-limit, --lost-volume, --deploy-on-managers, --quota, prefixes
of names and ranges of ports. The change starts from the rules in the guard folder.
Only a guarded zone has owners, deployers, address pools and a key. What a removed signer has signed stays valid.`

// rulesChange holds the flags of "zone update" that only a guarded zone has.
type rulesChange struct {
	flags                 *pflag.FlagSet
	owners, deployers     signersChange
	poolsAdd, poolsRemove []string
	keyFile               string
}

func (u *rulesChange) addFlags(cmd *cobra.Command) {
	u.flags = pflag.NewFlagSet("", pflag.ContinueOnError)
	for role, s := range map[string]*signersChange{"owner": &u.owners, "deployer": &u.deployers} {
		u.flags.StringArrayVar(&s.add, role+"-add", nil, "add the public SSH key in `FILE` to the "+role+"s of a guarded zone (repeatable)")
		u.flags.StringArrayVar(&s.remove, role+"-rm", nil,
			"remove `KEY` from the "+role+"s: a name, a fingerprint or the file of a public key (repeatable)")
		s.thresholdFlag(u.flags, role, "")
	}
	u.flags.StringSliceVar(&u.poolsAdd, "address-pool-add", nil,
		"let the nodes of a guarded zone accept addresses of tasks in `PREFIX` (repeatable)")
	u.flags.StringSliceVar(&u.poolsRemove, "address-pool-rm", nil, "remove `PREFIX` from the address pools of a guarded zone (repeatable)")
	u.flags.StringVar(&u.keyFile, "key", "", "sign the public half of the newest zone key in `FILE`; see \"wardenctl zone rotate-key\"")
	cmd.Flags().AddFlagSet(u.flags)
}

// given returns one of the flags that the command line has, or "".
func (u *rulesChange) given() (flag string) {
	u.flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			flag = "--" + f.Name
		}
	})
	return flag
}

// update signs the change if the zone is guarded. Unless done is true, the caller sends what is
// left of the request.
func (u *rulesChange) update(ctx context.Context, c *cli.Run, d *cli.Daemon, name string, r *api.UpdateZoneRequest) (done bool, err error) {
	unsigned := &api.UpdateZoneRequest{Quotas: r.Quotas, OwnedRemove: r.OwnedRemove, OwnedAdd: r.OwnedAdd,
		DeployOnManagers: r.DeployOnManagers}
	if u.given() == "" && !signing.Proposes(c) && proto.Equal(r, unsigned) {
		return false, nil // An admin who is no signer can set these.
	}
	folder, err := c.Guarded()
	if err != nil {
		return false, err
	}
	if folder.Zone(name) == nil && u.given() == "" && !signing.Proposes(c) {
		if folder != nil {
			c.Note("the guard folder has no zone %q, so nothing is signed; guarded zones go by their exact names", name)
		}
		return false, nil
	}
	z, err := c.CharterOf(name)
	if err != nil {
		return false, warden.Wrap(cmp.Or(u.given(), "--propose")+" is for guarded zones", err)
	}
	offline, wait := r.OfflineLimitNs, r.WaitForLostVolumes
	if offline != nil && signing.Proposes(c) {
		return false, warden.Hint(warden.Errorf(warden.CodeUsage, "", "a proposal cannot hold --offline-limit, which needs no signature"),
			"change the limit with a command of its own")
	}
	if wait != nil && signing.Proposes(c) {
		return false, warden.Hint(warden.Errorf(warden.CodeUsage, "", "--lost-volume needs no signature, so it cannot be part of a proposal"),
			"set --lost-volume in a separate command; --hardened includes it, so propose --host-network forbid --secret-env forbid instead")
	}
	if proto.Size(unsigned) > 0 && signing.Proposes(c) {
		return false, warden.Hint(warden.Errorf(warden.CodeUsage, "",
			"--deploy-on-managers, quotas, prefixes of names and ranges of ports need no signature, so they cannot be part of a proposal"),
			"set them in a separate command")
	}
	if err := signing.Pull(ctx, c, d, z); err != nil {
		return false, err
	}
	rules := api.Clone(z.Charter().Rules())
	if err := cmp.Or(u.apply(rules, r), u.setKey(c, z, rules)); err != nil {
		return false, warden.Wrap("updating zone "+name, err)
	}
	warnOfRules(c, z.Charter(), rules)
	warnOfEgress(c, name, z.Charter().Rules().TaskPolicy, rules.TaskPolicy, r)
	if err := checkNodesKnow(ctx, d, name, z.Charter().Rules(), rules); err != nil {
		return false, warden.Wrap("updating zone "+name, err)
	}
	draft := z.Charter().Draft()
	draft.SetRules(rules)
	if signed, err := signing.Sign(ctx, c, d, z, draft); !signed {
		return true, err
	}
	proto.Reset(r)
	proto.Merge(r, unsigned)
	r.OfflineLimitNs, r.WaitForLostVolumes = offline, wait
	if done = proto.Size(r) == 0; done {
		c.Println(name)
	}
	return done, nil
}

func (u *rulesChange) apply(rules *api.CharterRules, r *api.UpdateZoneRequest) (err error) {
	if rules.TaskPolicy, err = rules.TaskPolicy.Changed(r); err != nil {
		return err
	}
	rules.HostNetworkForbidden = *cmp.Or(r.HostNetworkForbidden, &rules.HostNetworkForbidden)
	rules.HostPorts = api.ChangeHostPorts(rules.HostPorts, r.HostPortsRemove, r.HostPortsAdd)
	for _, pool := range u.poolsRemove {
		if !slices.Contains(rules.AddressPools, pool) {
			return warden.Errorf(warden.CodeNotFound, "", "the charter has no address pool %q", warden.Clip(pool))
		}
		rules.AddressPools = slices.DeleteFunc(rules.AddressPools, func(have string) bool { return have == pool })
	}
	for _, pool := range u.poolsAdd {
		if !slices.Contains(rules.AddressPools, pool) {
			rules.AddressPools = append(rules.AddressPools, pool)
		}
	}
	return cmp.Or(checkGuardable(r.ExecForbidden, r.ReadApi), specrule.CheckZoneIPv6(rules.TaskPolicy), u.owners.apply(rules.Owners, "owner"),
		u.deployers.apply(rules.Deployers, "deployer"))
}

// setKey refuses an outdated copy of the key file, whose newest key may be the stolen one.
func (u *rulesChange) setKey(c *cli.Run, z *signer.Zone, rules *api.CharterRules) error {
	if u.keyFile == "" {
		return nil
	}
	keys, err := signing.ReadKeyFile(u.keyFile)
	switch {
	case err != nil:
		return err
	case keys.Zone() != z.Name():
		return warden.Errorf(warden.CodeWrongZone, "", "%s has the key of zone %s", u.keyFile, keys.Zone())
	case z.Retired(keys.Public()):
		return warden.Hint(warden.Errorf(warden.CodeWrongKey, "", "the owners have already replaced the newest key in %s", u.keyFile),
			"use the file that `wardenctl zone rotate-key` changed last")
	case proto.Equal(keys.Public(), rules.Key):
		c.Warn("the zone already uses the newest key in %s; `wardenctl zone rotate-key` adds a new key", u.keyFile)
	case !keys.Has(rules.Key):
		c.Warn("%s lacks the current zone key, so the file opens none of the present secrets", u.keyFile)
	}
	rules.Key = keys.Public()
	return nil
}

// warnOfRules warns of the consequences that the difference of the rules does not show.
func warnOfRules(c *cli.Run, charter *guard.Charter, next *api.CharterRules) {
	old := charter.Rules()
	for _, s := range old.Owners.Keys {
		if owns := signing.HasSigner(next.Owners.Keys, s); signing.HasSigner(old.Deployers.Keys, s) &&
			owns != signing.HasSigner(next.Deployers.Keys, s) {
			c.Warn("key %s remains %s", signer.Names(s),
				map[bool]string{true: "an owner; see --owner-rm", false: "a deployer; see --deployer-rm"}[owns])
		}
	}
	if !proto.Equal(old.Key, next.Key) {
		c.Warn("a node that lacks the new zone key loses its tunnels and starts no task")
	}
	ports := map[string][]*api.PortConfig{}
	for _, service := range charter.Services() {
		spec := charter.Orders(service)[0].Spec
		ports[service] = spec.GetPorts()
		t := spec.GetTask()
		if t == nil {
			continue
		}
		onHost := api.RefusesHostNetwork(warden.ApplyVersion, next, service, t)
		if onHost || next.TaskPolicy.For(service).Check(t, nil) != nil {
			c.Warn("with these rules, service %s cannot start new tasks", service)
		}
		if next.TaskPolicy.GetEgressListed() && (onHost || t.UsesEngineBridge()) {
			c.Warn("the egress list does not limit the running tasks of service %s: give it a network of its own, and tidy its old orders", service)
		}
	}
	for _, warning := range specrule.IPv6Openings(old.TaskPolicy, next.TaskPolicy, ports) {
		c.Warn("%s", warning)
	}
}

// checkNodesKnow refuses another task policy while a node of the zone needs an upgrade. Such a node
// may be unable to follow the charter beyond that entry, and a signed entry cannot be taken back.
// Signers and keys can still change, because every release reads those rules.
func checkNodesKnow(ctx context.Context, d *cli.Daemon, zone string, old, next *api.CharterRules) error {
	none := &api.TaskPolicy{}
	if proto.Equal(cmp.Or(old.TaskPolicy, none), cmp.Or(next.TaskPolicy, none)) {
		return nil
	}
	nodes, err := cli.Listed(ctx, d, api.Kind_KIND_NODE, false, (*api.Object).GetNode)
	for _, n := range nodes {
		if n.GetZone() == zone && n.NeedsUpgrade() {
			return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "node %s may be too old to read a charter with these rules",
				n.GetHostname()), "upgrade the zone's nodes first")
		}
	}
	return err
}

// checkGuardable refuses the settings that the nodes of a guarded zone would not honour.
func checkGuardable(noExec, readAPI *bool) error {
	switch {
	case readAPI != nil && *readAPI:
		return warden.Errorf(warden.CodeUsage, "reading --docker-api",
			"a guarded zone has no read-only API, because a manager could feed a proxy false labels there")
	case noExec != nil && !*noExec:
		return warden.Errorf(warden.CodeUsage, "reading --exec", "a guarded zone never allows exec, because no signer has signed the command")
	}
	return nil
}

// signersChange holds the flags for the owners, or for the deployers.
type signersChange struct {
	add, remove []string
	threshold   uint32 // 0 leaves the threshold as it is
}

func (s *signersChange) thresholdFlag(flags *pflag.FlagSet, role, more string) {
	opt.Var(flags, &s.threshold, role+"-threshold", "number", "how many "+role+"s must sign a change of a guarded zone"+more,
		func(text string) (uint32, error) {
			n, err := typed.Count[uint32](text)
			if err != nil || n == 0 {
				return 0, errors.New("want a whole number, 1 or more")
			}
			return n, nil
		})
}

func (s *signersChange) apply(signers *api.Signers, role string) error {
	for _, reference := range s.remove {
		gone, err := findSigners(signers, role, reference)
		if err != nil {
			return err
		}
		signers.Keys = slices.DeleteFunc(signers.Keys, func(k *api.Signer) bool { return signing.HasSigner(gone, k) })
	}
	for _, path := range s.add {
		if err := cli.CheckKeyPath(path); err != nil {
			return err
		}
		keys, err := signer.ReadPublicKeys(path)
		if err != nil {
			return err
		}
		if len(keys) > 1 {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s has %d keys, and each would count as a signer", path, len(keys)),
				"give each signer's key in a file of its own")
		}
		addSigner(signers, keys[0])
	}
	signers.Threshold = cmp.Or(s.threshold, signers.Threshold)
	return nil
}

// findSigners returns the listed keys that a name, a fingerprint or a file stands for.
func findSigners(signers *api.Signers, role, reference string) ([]*api.Signer, error) {
	const hint = "`wardenctl zone charter ZONE` shows the names and the fingerprints"
	// The owner of a key chooses its name, which could spell the file or fingerprint of another
	// key.
	inFile, _ := signer.ReadPublicKeys(reference)
	var byKey, byName []*api.Signer
	for _, k := range signers.Keys {
		if signer.Fingerprint(k) == reference || signing.HasSigner(inFile, k) {
			byKey = append(byKey, k)
		} else if k.Name == reference {
			byName = append(byName, k)
		}
	}
	switch {
	case len(byKey) > 0:
		return byKey, nil
	case len(byName) == 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "%q is not the name, the fingerprint or the public key file of any %s",
			warden.Clip(reference), role), hint)
	case len(byName) > 1:
		return nil, warden.Hint(warden.Errorf(warden.CodeAmbiguous, "", "%d %ss have the name %q", len(byName), role, reference), hint)
	}
	return byName, nil
}

func addSigner(signers *api.Signers, s *api.Signer) {
	if !signing.HasSigner(signers.Keys, s) {
		signers.Keys = append(signers.Keys, s)
	}
}
