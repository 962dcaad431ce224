// Package signing changes guarded zones. Any command that may change a guarded zone starts an Edit
// with EditIn or EditOf, and ends it with Commit, which asks the user and signs. Only the signer's
// folder decides whether a zone is guarded. The package also has the commands of "zone" that manage
// charters and zone keys.
package signing

import (
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/guard"
	"warden/guard/deploy"
	"warden/guard/signer"
	"warden/internal/clients/specrule"
	"warden/remote"
)

// Edit pairs the changes that a command collects for signing with the guarded zone they apply to.
type Edit struct {
	*deploy.Edit
	Zone *signer.Zone
}

// EditIn starts a change in the first of the zones that is guarded. It returns nil if none is.
func EditIn(ctx context.Context, c *cli.Run, d *cli.Daemon, zones ...string) (*Edit, error) {
	folder, err := c.Guarded()
	if folder == nil {
		return nil, err
	}
	i := slices.IndexFunc(zones, func(name string) bool { return folder.Zone(name) != nil })
	if i < 0 {
		return nil, nil
	}
	zone := folder.Zone(zones[i])
	if err := Pull(ctx, c, d, zone); err != nil {
		return nil, err
	}
	return &Edit{deploy.New(zone, userMemory()), zone}, nil
}

// userMemory returns the folder with the digests of the secrets that this user has sealed.
func userMemory() deploy.Memory {
	if dir := remote.UserFolder(); dir != "" {
		return deploy.Memory(dir.Locate("sealed"))
	}
	return ""
}

// EditOf starts a change in the guarded zone that lists an object with this exact name. It returns
// nil if no zone does.
func EditOf(ctx context.Context, c *cli.Run, d *cli.Daemon, kind api.Kind, name string) (*Edit, error) {
	zone, err := ZoneThatLists(ctx, c, d, name, func(ch *guard.Charter) bool { return deploy.Lists(ch, kind, name) })
	if zone == "" {
		return nil, err
	}
	return EditIn(ctx, c, d, zone)
}

// ZoneThatLists returns the zone of the folder whose charter lists the named thing, or "". If it
// finds none, it pulls the charters and looks again, because another signer may have added the
// thing.
func ZoneThatLists(ctx context.Context, c *cli.Run, d *cli.Daemon, name string, lists func(*guard.Charter) bool) (string, error) {
	folder, err := c.Guarded()
	if folder == nil {
		return "", err
	}
	found := zonesWhere(folder, lists)
	if len(found) == 0 {
		for _, z := range folder.Zones() {
			Pull(ctx, c, d, z) // The user may have no rights in some of the zones.
		}
		found = zonesWhere(folder, lists)
	}
	if len(found) > 1 {
		return "", warden.Hint(warden.Errorf(warden.CodeConflict, "", "the guarded zones %s and %s both list %s", found[0], found[1], name),
			"give --guard-dir a folder that has only one of these zones")
	}
	return append(found, "")[0], nil
}

func zonesWhere(folder *signer.Folder, fits func(*guard.Charter) bool) (names []string) {
	for _, z := range folder.Zones() {
		if fits(z.Charter()) {
			names = append(names, z.Name())
		}
	}
	return names
}

// Commit has the managers try the ordinary calls of a change, and then signs the change. If it
// returns true, the caller makes those calls.
func Commit(ctx context.Context, c *cli.Run, d *cli.Daemon, e *Edit, steps ...*api.PlanStep) (signed bool, err error) {
	if !e.Draft().Empty() {
		if err := deploy.Try(ctx, d.Control, steps...); err != nil {
			return false, err
		}
		if err := e.Finish(ctx, d.Control); err != nil {
			return false, err
		}
	}
	return SignEdit(ctx, c, d, e)
}

// SignEdit signs a finished change, or writes its proposal and returns false.
func SignEdit(ctx context.Context, c *cli.Run, d *cli.Daemon, e *Edit) (signed bool, err error) {
	if err := e.Remember(); err != nil {
		c.Warn("a later command cannot tell whether the secrets have changed: %v", err)
	}
	if signed, err = Sign(ctx, c, d, e.Zone, e.Draft()); err != nil {
		e.Forget()
	}
	if signed {
		e.Sweep(ctx, d.Control)
	}
	return signed, err
}

// Proposes reports whether --propose was given.
func Proposes(c *cli.Run) bool { return c.Signing.Propose != "" }

// RefusePropose refuses --propose for a change that needs no signature, which would take effect at
// once.
func RefusePropose(c *cli.Run) error {
	if !Proposes(c) {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--propose was given, but this command has nothing to sign"),
		"check the names and --guard-dir; to make an unsigned change at once, leave out --propose")
}

// PrepareUnsigned precedes the change of an object that no charter lists. It refuses --propose. It
// tells a signer that nothing is signed, because a manager may report success for a mistyped name
// or an ID while the object stays listed. It completes the chains that the managers have, because
// an interrupted command may have signed the object's removal.
func PrepareUnsigned(ctx context.Context, c *cli.Run, d *cli.Daemon, ref string) error {
	if folder, _ := c.Guarded(); folder != nil && !Proposes(c) {
		c.Note("no guarded zone lists the name %q, so nothing is signed; guarded objects go by their exact names", ref)
		for _, z := range folder.Zones() {
			z.CatchUp(ctx, d.Control) // After a failure, the managers refuse the ordinary call.
		}
	}
	return RefusePropose(c)
}

// SignNetwork signs a new network if its zone is guarded, and reports whether to create it now.
func SignNetwork(ctx context.Context, c *cli.Run, d *cli.Daemon, r *api.CreateNetworkRequest) (bool, error) {
	zones := r.Zones
	if len(zones) == 0 {
		zones = []string{warden.DefaultZone}
	}
	e, err := EditIn(ctx, c, d, zones...)
	if err != nil {
		return false, err
	}
	if e == nil {
		return !Proposes(c), RefusePropose(c)
	}
	r.Zones = zones
	if err := specrule.CheckNetworkIPv6(r.Options, e.Charter().Zone(), e.Charter().Rules().GetTaskPolicy()); err != nil {
		return false, warden.Wrap("creating network "+r.Name, err)
	}
	if err := e.CreateNetwork(r); err != nil {
		return false, err
	}
	return Commit(ctx, c, d, e, &api.PlanStep{Of: &api.PlanStep_CreateNetwork{CreateNetwork: r}})
}
