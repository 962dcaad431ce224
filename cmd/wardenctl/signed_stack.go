package main

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"warden"
	"warden/guard"
	"warden/guard/deploy"
	"warden/stack"
	"warden/stack/compose"
)

// stackZone returns the guarded zone that lists objects of the stack, or "". Only a service's spec
// names its stack. If no zone lists the stack, and a service named STACK_* lacks its spec,
// stackZone fails.
func (c *cli) stackZone(ctx context.Context, d *daemon, name string) (string, error) {
	zone, err := c.zoneListing(ctx, d, "stack "+name, func(ch *guard.Charter) bool { return stack.Listed(ch, name) })
	if zone != "" || err != nil {
		return zone, err
	}
	for _, z := range c.signing.folder.Zones() {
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
func (c *cli) editStack(ctx context.Context, d *daemon, s *compose.Stack, zone string) (*edit, error) {
	home, err := c.stackZone(ctx, d, s.Name)
	if err != nil {
		return nil, err
	}
	zones := append(stack.Zones(s, cmp.Or(zone, home, warden.DefaultZone)), home, zone)
	zones = slices.Compact(slices.Sorted(slices.Values(slices.DeleteFunc(zones, func(z string) bool { return z == "" }))))
	e, err := c.editIn(ctx, d, zones...)
	if err != nil {
		return nil, err
	}
	if e != nil && len(zones) > 1 {
		guarded := e.Charter().Zone()
		return nil, warden.Hint(warden.Errorf(warden.CodeWrongZone, "deploying stack "+s.Name, "the stack would be in the zones %s, but a stack in the guarded zone %s can be in no other", strings.Join(zones, ", "), guarded),
			"give --zone "+guarded+", and move the objects of other zones into a stack of their own")
	}
	// The connection would refuse these secrets too, but perhaps only halfway through the deploy.
	if folder, _ := c.guarded(); folder != nil && e == nil {
		for _, v := range s.Secrets {
			if err := c.mayExpose(folder, deploy.Exposure{Reference: v.Spec.Name, New: true, Zones: zones}); err != nil && !v.External {
				return nil, err
			}
		}
	}
	return e, c.checkIntent(e)
}

// deleteStack is like stack.Delete, and signs the removal first if the stack is guarded.
func (c *cli) deleteStack(ctx context.Context, d *daemon, name string, done func(*stack.Change)) []error {
	zone, err := c.stackZone(ctx, d, name)
	if err == nil && zone == "" {
		err = c.prepareUnsigned(ctx, d, name)
	}
	if err != nil {
		return []error{err}
	}
	if zone == "" {
		return stack.Delete(ctx, d.control, name, done)
	}
	e, err := c.editIn(ctx, d, zone)
	if err != nil {
		return []error{err}
	}
	return stack.DeleteGuarded(ctx, d.control, name, e.Edit, func() (bool, error) { return c.commit(ctx, d, e) }, done)
}
