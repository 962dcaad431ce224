package guard

import (
	"slices"

	"warden"
	"warden/api"
)

// A protected service has an allowance, so only owners may decide what runs under its name. They
// sign its orders, and every line about something that these orders use. A reader of the chain may
// lack the specs, so each such order's line repeats what the spec uses.

// Protects reports whether only owners sign the orders of the service.
func (c *Charter) Protects(service string) bool { return c.rules.GetTaskPolicy().Protects(service) }

// ProtectedUser returns the name of a protected service with an order that uses the object, or "".
func (c *Charter) ProtectedUser(use api.Use) string {
	for _, p := range c.rules.GetTaskPolicy().GetProtectedServices() {
		for _, h := range c.orders[p.GetName()] {
			if use.In(c.byHash[h].uses) {
				return p.GetName()
			}
		}
	}
	return ""
}

// Concerns says whether the lines of an entry concern protected services, and whether they concern
// anything else. The entry must be the charter's next one.
func (c *Charter) Concerns(e *api.CharterEntry) (protected, other bool) {
	note := func(lineIsProtected bool) {
		if lineIsProtected {
			protected = true
		} else {
			other = true
		}
	}
	for _, lines := range []*api.CharterLines{e.GetRemove(), e.GetAdd()} {
		for _, o := range lines.GetOrders() {
			note(c.Protects(o.GetService()) || e.GetRules().GetTaskPolicy().Protects(o.GetService()))
		}
		for _, v := range lines.GetValues() {
			note(c.ProtectedUser(api.UseOfFile(v.GetConfig(), v.GetName())) != "")
		}
		for _, n := range lines.GetNetworks() {
			note(c.ProtectedUser(api.UseOfNetwork(n.GetName())) != "")
		}
		for _, v := range lines.GetVolumes() {
			note(c.ProtectedUser(api.UseOfVolume(v.GetVolume())) != "")
		}
	}
	return protected, other
}

// checkProtection refuses new rules that start or end the protection of a service with orders.
// Orders of deployers would get the allowance, or deployers would take over tasks that have it.
func (c *Charter) checkProtection(next *api.TaskPolicy) error {
	now := c.rules.GetTaskPolicy()
	for _, p := range slices.Concat(now.GetProtectedServices(), next.GetProtectedServices()) {
		service := p.GetName()
		wasProtected, willBeProtected := now.Protected(service) != nil, next.Protected(service) != nil
		if wasProtected != willBeProtected && len(c.orders[service]) > 0 {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the protection of service %s cannot start or end while it has orders", service),
				"remove the service, change its protection, and then create the service again")
		}
	}
	return next.CheckProtected()
}

// checkUses refuses a spec that breaks the separation between protected and other services: a
// protected order that uses more than its line says, or another service with a protected volume.
// Errors: CodeDenied.
func (c *Charter) checkUses(o *Order) error {
	if c.rules.GetTaskPolicy().Protected(o.Service) != nil {
		for _, use := range o.Spec.GetTask().Uses(o.Service) {
			if !slices.Contains(o.uses, use) {
				return denied("the line of order %s does not say that service %s uses %s", o.Hash.Short(), o.Service, use)
			}
		}
		return nil
	}
	for _, use := range o.Spec.GetTask().VolumeUses(o.Service) {
		if user := c.ProtectedUser(use); user != "" {
			return warden.Hint(denied("service %s and the protected service %s could share %s", o.Service, user, use),
				"give the volumes of the two services names that begin differently")
		}
	}
	return nil
}

// checkUsesFree refuses an entry whose protected orders take a volume that deployers still have
// a hold on: through a backup, a restore or a move, or through the newest order of another service,
// whose tasks nodes would then stop. It also refuses a secret or config with older versions, which
// deployers may have signed and a manager could choose.
func (r *Review) checkUsesFree() error {
	for _, v := range r.After.Values() {
		use := api.UseOfFile(v.Config, v.Name)
		if user := r.After.ProtectedUser(use); user != "" && r.Before.ProtectedUser(use) == "" && len(r.After.Versions(v.Config, v.Name)) > 1 {
			return r.After.tidyFirst(denied("the protected service %s would accept older versions of %s", user, use))
		}
	}
	for _, v := range r.After.Volumes() {
		use := api.UseOfVolume(v.Volume)
		if user := r.After.ProtectedUser(use); user != "" && r.Before.ProtectedUser(use) == "" {
			return r.After.tidyFirst(denied("the protected service %s uses %s, but the charter allows %s", user, use, VolumeText(v)))
		}
	}
	for _, service := range r.After.Services() {
		o := r.After.Orders(service)[0]
		if err := r.After.checkUses(o); err != nil && r.Before.checkUses(o) == nil {
			return err
		}
	}
	return nil
}

// convert returns the texts with another type.
func convert[To, From ~string](texts []From) (out []To) {
	for _, text := range texts {
		out = append(out, To(text))
	}
	return out
}
