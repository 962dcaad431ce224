package signing

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"golang.org/x/crypto/ssh"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/keys/charterwarn"
	"warden/internal/namelist"
)

// showEntry shows all that an entry changes, and warns of the weaknesses of new rules.
func showEntry(c *cli.Run, z *signer.Zone, r *guard.Review) error {
	if _, err := io.WriteString(c.Stderr, z.Show(r)); err != nil {
		return ui.WriteFailed(err)
	}
	if r.Entry.Rules != nil {
		noteTokens(c, r.Before.Rules(), r.Entry.Rules)
		warnOfCharter(c, z, r.After)
		if now := r.Entry.Rules.Owners; now.Threshold > 1 && !proto.Equal(now, r.Before.Rules().GetOwners()) {
			c.Note("a threshold counts keys, not people: check that no owner has a second key, such as a spare")
		}
	}
	return nil
}

// warnOfCharter warns if a charter protects less than it seems to. It reads the sealed secrets from
// the folder of z.
func warnOfCharter(c *cli.Run, z *signer.Zone, charter *guard.Charter) {
	sealedTo := func(v *api.ValueLine) string {
		stored, _ := z.Value(guard.HashOf(v.Hash)) // `zone pull` reports a missing value.
		return guard.SealedTo(stored)
	}
	for _, text := range charterwarn.All(charter, sealedTo) {
		c.Warn("%s", text)
	}
}

// noteTokens warns of each FIDO key that gets a role. Only a touched token can sign, and the public
// key does not show whether the token asks for a touch.
func noteTokens(c *cli.Run, old, next *api.CharterRules) {
	var added []*api.Signer
	for _, role := range []func(*api.CharterRules) *api.Signers{(*api.CharterRules).GetOwners, (*api.CharterRules).GetDeployers} {
		for _, s := range role(next).GetKeys() {
			key, err := ssh.ParsePublicKey(s.Key)
			if err == nil && guard.NeedsTouch(key) && !HasSigner(role(old).GetKeys(), s) && !HasSigner(added, s) {
				added = append(added, s)
				c.Warn("key %s is on a FIDO token, whose signatures count only with a touch; a key that was made with "+
					"`-O no-touch-required` cannot sign, so try this key before you remove another", signer.Names(s))
			}
		}
	}
}

// warnOfUnusedKey warns if hosts or this machine have a new zone key that the owners have not
// signed.
func warnOfUnusedKey(c *cli.Run, charter *guard.Charter, verdicts []*signer.Verdict) {
	zone := charter.Zone()
	var hosts []string
	for _, v := range verdicts {
		if v.NewerKey && v.State == signer.Current {
			hosts = append(hosts, v.Host)
		}
	}
	if len(hosts) > 0 {
		c.Warn("%s", unusedKeyText(zone, namelist.Some(hosts, 5)))
	} else if file := rotatedKeyFile(charter.Rules().GetKey()); file != "" {
		c.Warn("%s", unusedKeyText(zone, "this machine, in "+file))
	}
}

// UnusedKeyNotes is warnOfUnusedKey for the status of one host. g may be nil. Pure.
func UnusedKeyNotes(g *api.HostGuard) []string {
	if i := slices.Index(g.GetKeyIds(), g.GetCharterKeyId()); i < 0 || i == len(g.KeyIds)-1 {
		return nil
	}
	return []string{unusedKeyText(g.Zone, "this host")}
}

func unusedKeyText(zone, where string) string {
	return fmt.Sprintf("zone %[1]s still seals its secrets to the old zone key, although there is a newer key on %[2]s: "+
		"when all nodes have that key, an owner runs `wardenctl zone update --key FILE %[1]s`", zone, where)
}

// WarnOfReplacement says what `zone guard --replace` does besides replacing the signers.
func WarnOfReplacement(ctx context.Context, c *cli.Run, d *cli.Daemon, old *guard.Charter, next *api.CharterRules) {
	if was := old.Rules(); next.Owners.Threshold < was.Owners.Threshold || next.Deployers.Threshold < was.Deployers.Threshold {
		c.Warn("the new charter lowers a threshold; to keep both, add --owner-threshold %d --deployer-threshold %d",
			was.Owners.Threshold, was.Deployers.Threshold)
	}
	switch zone, err := ZoneNamed(ctx, d, old.Zone()); {
	case err == nil && zone.GetGuard() == nil:
		c.Warn("this cluster has no charter of zone %s, and the command uploads the new one: check that this is the right cluster", old.Zone())
	case zone.GetGuard().GetLength() > old.Length():
		c.Warn("the new charter undoes entries that the managers have and your folder lacks; do not pull those entries, " +
			"because a thief may have signed them; to keep genuine ones, first copy them from another signer's folder")
	}
}

// WarnOfPools warns of the cluster's pools that the signed pools do not cover.
func WarnOfPools(c *cli.Run, cluster *api.Cluster, signed []string) {
	for _, pool := range cluster.GetAddressPools() {
		if !api.WithinAny(pool, signed...) {
			c.Warn("the charter lacks the cluster's address pool %s, so nodes refuse tasks with such an address; "+
				"an owner adds a pool with `wardenctl zone update --address-pool-add`", warden.Clip(pool))
		}
	}
}

func HasSigner(keys []*api.Signer, s *api.Signer) bool {
	return slices.ContainsFunc(keys, func(k *api.Signer) bool { return bytes.Equal(k.Key, s.Key) })
}
