package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/deploy"
	"warden/guard/signer"
	"warden/remote"
)

// edit is a change in a guarded zone. Only the signer's folder decides whether a command makes one.
type edit struct {
	*deploy.Edit
	zone *signer.Zone
}

// editIn starts a change in the first of the zones that is guarded. It returns nil if none is.
func (c *cli) editIn(ctx context.Context, d *daemon, zones ...string) (*edit, error) {
	folder, err := c.guarded()
	if folder == nil {
		return nil, err
	}
	i := slices.IndexFunc(zones, func(name string) bool { return folder.Zone(name) != nil })
	if i < 0 {
		return nil, nil
	}
	zone := folder.Zone(zones[i])
	if err := c.pull(ctx, d, zone); err != nil {
		return nil, err
	}
	return &edit{deploy.New(zone, userMemory()), zone}, nil
}

// userMemory returns the folder with the digests of the secrets that this user has sealed.
func userMemory() deploy.Memory {
	if dir := remote.UserFolder(); dir != "" {
		return deploy.Memory(filepath.Join(string(dir), "sealed"))
	}
	return ""
}

// editOf starts a change in the guarded zone that lists an object with this exact name. It returns
// nil if no zone does.
func (c *cli) editOf(ctx context.Context, d *daemon, kind api.Kind, name string) (*edit, error) {
	zone, err := c.zoneListing(ctx, d, name, func(ch *guard.Charter) bool { return deploy.Lists(ch, kind, name) })
	if zone == "" {
		return nil, err
	}
	return c.editIn(ctx, d, zone)
}

// zoneListing returns the zone of the folder whose charter lists the named thing, or "". If it
// finds none, it pulls the charters and looks again, because another signer may have added the
// thing.
func (c *cli) zoneListing(ctx context.Context, d *daemon, name string, lists func(*guard.Charter) bool) (string, error) {
	folder, err := c.guarded()
	if folder == nil {
		return "", err
	}
	found := zonesWhere(folder, lists)
	if len(found) == 0 {
		for _, z := range folder.Zones() {
			c.pull(ctx, d, z) // The user may have no rights in some of the zones.
		}
		found = zonesWhere(folder, lists)
	}
	if len(found) > 1 {
		return "", warden.Hint(warden.Errorf(warden.CodeConflict, "", "the guarded zones %s and %s both list %s", found[0], found[1], name), "give --guard-dir a folder that has only one of these zones")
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

// commit has the managers try the ordinary calls of a change, and then signs the change. If it
// returns true, the caller makes those calls.
func (c *cli) commit(ctx context.Context, d *daemon, e *edit, steps ...*api.PlanStep) (signed bool, err error) {
	if !e.Draft().Empty() {
		if err := deploy.Try(ctx, d.control, steps...); err != nil {
			return false, err
		}
		if err := e.Finish(ctx, d.control); err != nil {
			return false, err
		}
	}
	return c.signEdit(ctx, d, e)
}

// signEdit signs a finished change, or writes its proposal and returns false.
func (c *cli) signEdit(ctx context.Context, d *daemon, e *edit) (signed bool, err error) {
	if err := e.Remember(); err != nil {
		c.warn("a later command cannot tell whether the secrets have changed: %v", err)
	}
	if signed, err = c.sign(ctx, d, e.zone, e.Draft()); err != nil {
		e.Forget()
	}
	if signed {
		e.Sweep(ctx, d.control)
	}
	return signed, err
}

func (c *cli) proposes() bool { return c.signing.propose != "" }

// refusePropose refuses --propose for a change that needs no signature, which would take effect at
// once.
func (c *cli) refusePropose() error {
	if !c.proposes() {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--propose was given, but this command has nothing to sign"),
		"check the names and --guard-dir; to make an unsigned change at once, leave out --propose")
}

// prepareUnsigned precedes the change of an object that no charter lists. It refuses --propose. It
// tells a signer that nothing is signed, because a manager may report success for a mistyped name
// or an ID while the object stays listed. It completes the chains that the managers have, because
// an interrupted command may have signed the object's removal.
func (c *cli) prepareUnsigned(ctx context.Context, d *daemon, ref string) error {
	if folder, _ := c.guarded(); folder != nil && !c.proposes() {
		fmt.Fprintf(c.stderr, "wardenctl: note: no guarded zone lists the name %q, so nothing is signed; guarded objects go by their exact names\n", ref)
		for _, z := range folder.Zones() {
			z.CatchUp(ctx, d.control) // After a failure, the managers refuse the ordinary call.
		}
	}
	return c.refusePropose()
}

// signNetwork signs a new network if its zone is guarded, and reports whether to create it now.
func (c *cli) signNetwork(ctx context.Context, d *daemon, r *api.CreateNetworkRequest) (bool, error) {
	zones := r.Zones
	if len(zones) == 0 {
		zones = []string{warden.DefaultZone}
	}
	e, err := c.editIn(ctx, d, zones...)
	if err != nil {
		return false, err
	}
	if e == nil {
		return !c.proposes(), c.refusePropose()
	}
	r.Zones = zones
	if err := e.CreateNetwork(r); err != nil {
		return false, err
	}
	return c.commit(ctx, d, e, &api.PlanStep{Of: &api.PlanStep_CreateNetwork{CreateNetwork: r}})
}
