package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/guard/deploy"
	"warden/guard/signer"
	"warden/policy"
)

// UnguardedFlag adds the flag with which a signer sends secrets in clear on purpose.
func (c *Run) UnguardedFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&c.Unguarded, "unguarded", false,
		"with a folder of guarded zones: confirm that managers may read the values of secrets outside those zones")
}

// keepSecrets runs before each call of any command. It refuses a call that could let the managers
// know a secret of a guarded zone.
func (c *Run) keepSecrets(ctx context.Context, d *Daemon, method string, request any) error {
	for _, x := range deploy.Exposures(method, request) {
		folder, err := c.Guarded()
		if folder != nil {
			err = c.MayExpose(folder, x)
		}
		if err != nil {
			return err
		}
		// A manager's word can only add a refusal. It protects a user who forgot the folder.
		switch zone, err := d.guardedZoneOf(ctx, x); {
		case zone != "":
			return withheld(x, "the managers say that zone "+zone+" is guarded",
				"a signer of the zone runs wardenctl with --guard-dir and the secret's name; the value is then sealed before it is sent")
		case api.Transient(err): // The call itself reports other errors in better words.
			return err
		}
	}
	return nil
}

// MayExpose decides from the folder and the flags alone whether managers may know a secret.
func (c *Run) MayExpose(folder *signer.Folder, x deploy.Exposure) error {
	for _, z := range folder.Zones() {
		zone := z.Name()
		if slices.ContainsFunc(x.Zones, func(name string) bool { return strings.EqualFold(name, zone) }) {
			return withheld(x, "zone "+zone+" is guarded", "use wardenctl with --zone "+zone)
		}
		for _, v := range z.Charter().Values() {
			if !v.Config && strings.EqualFold(v.Name, x.Reference) {
				return withheld(x, "the guarded zone "+zone+" lists secret "+v.Name,
					"choose another name, or use `wardenctl secret rotate "+v.Name+"`")
			}
		}
	}
	const confirm = "; if managers may read the value, add --unguarded"
	switch {
	case c.Unguarded:
		return nil
	case !x.New:
		return withheld(x, "no guarded zone lists a secret with this name", "give the exact name, and not an ID"+confirm)
	case len(x.Zones) == 0:
		return withheld(x, "the command names no zone", "name a guarded zone with --zone"+confirm)
	}
	return withheld(x, "your folder has no guarded zone "+x.Zones[0], "name a guarded zone with --zone"+confirm)
}

func withheld(x deploy.Exposure, why, hint string) error {
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "secret %s was not sent: %s", warden.Clip(x.Reference), why), hint)
}

// guardedZoneOf returns the secret's zone if the managers say that the zone is guarded.
func (d *Daemon) guardedZoneOf(ctx context.Context, x deploy.Exposure) (string, error) {
	if !x.New {
		found, err := Listed(ctx, d, api.Kind_KIND_SECRET, false, (*api.Object).GetSecret, x.Reference)
		if len(found) == 1 && found[0].Guarded {
			return strings.Join(found[0].Zones, ", "), nil
		}
		return "", err
	}
	if len(x.Zones) == 0 {
		own, err := d.OwnZone(ctx, policy.Deploy)
		if own == "" {
			return "", err
		}
		x.Zones = []string{own}
	}
	zones, err := Listed(ctx, d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone)
	for _, z := range zones {
		if z.Guard != nil && slices.Contains(x.Zones, z.Name) {
			return z.Name, nil
		}
	}
	return "", err
}
