package stacks

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"warden"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/cmd/wardenctl/internal/signing"
	"warden/guard"
	"warden/guard/deploy"
	"warden/stack"
	"warden/stack/compose"
)

// stackZone returns the guarded zone that lists objects of the stack, or "". Only a service's spec
// names its stack. If no zone lists the stack, and a service named STACK_* lacks its spec,
// stackZone fails.
func stackZone(ctx context.Context, c *cli.Run, d *cli.Daemon, name string) (string, error) {
	zone, err := signing.ZoneThatLists(ctx, c, d, "stack "+name, func(ch *guard.Charter) bool { return stack.Listed(ch, name) })
	if zone != "" || err != nil {
		return zone, err
	}
	for _, z := range c.Signing.Folder.Zones() {
		e := deploy.New(z, "")
		for _, service := range z.Charter().Services() {
			if _, err := e.Order(service, ""); err != nil && strings.HasPrefix(service, name+"_") {
				return "", err
			}
		}
	}
	return "", nil
}

// editStack starts the change of a stack in a guarded zone. It returns nil for any other stack.
// zone is the value of --zone.
func editStack(ctx context.Context, c *cli.Run, d *cli.Daemon, s *compose.Stack, zone string) (*signing.Edit, error) {
	home, err := stackZone(ctx, c, d, s.Name)
	if err != nil {
		return nil, err
	}
	zones := append(stack.Zones(s, cmp.Or(zone, home, warden.DefaultZone)), home, zone)
	zones = slices.Compact(slices.Sorted(slices.Values(slices.DeleteFunc(zones, func(z string) bool { return z == "" }))))
	e, err := signing.EditIn(ctx, c, d, zones...)
	if err != nil {
		return nil, err
	}
	if e != nil && len(zones) > 1 {
		guarded := e.Charter().Zone()
		return nil, warden.Hint(warden.Errorf(warden.CodeWrongZone, "deploying stack "+s.Name,
			"the stack would be in the zones %s, but a stack in the guarded zone %s can be in no other", strings.Join(zones, ", "), guarded),
			"give --zone "+guarded+", and move the objects of other zones into a stack of their own")
	}
	// The connection would refuse these secrets too, but perhaps only halfway through the deploy.
	if folder, _ := c.Guarded(); folder != nil && e == nil {
		for _, v := range s.Secrets {
			if err := c.MayExpose(folder, deploy.Exposure{Reference: v.Spec.Name, New: true, Zones: zones}); err != nil && !v.External {
				return nil, err
			}
		}
	}
	return e, secrets.CheckIntent(c, e)
}

// deleteStack is like stack.Delete, and signs the removal first if the stack is guarded.
func deleteStack(ctx context.Context, c *cli.Run, d *cli.Daemon, name string, done func(*stack.Change)) []error {
	zone, err := stackZone(ctx, c, d, name)
	if err == nil && zone == "" {
		err = signing.PrepareUnsigned(ctx, c, d, name)
	}
	if err != nil {
		return []error{err}
	}
	if zone == "" {
		return stack.Delete(ctx, d.Control, name, done)
	}
	e, err := signing.EditIn(ctx, c, d, zone)
	if err != nil {
		return []error{err}
	}
	return stack.DeleteGuarded(ctx, d.Control, name, e.Edit, func() (bool, error) { return signing.Commit(ctx, c, d, e) }, done)
}
