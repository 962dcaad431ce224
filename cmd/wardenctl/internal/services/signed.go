package services

import (
	"cmp"
	"context"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/cmd/wardenctl/internal/signing"
	"warden/guard"
	"warden/guard/deploy"
	"warden/servicespec"
	"warden/taskspec"
)

// completeOrder is like complete for a guarded zone, and takes nothing from a manager. base is the
// signed spec from which an update starts, or nil.
func (u *serviceChange) completeOrder(c *cli.Run, ctx context.Context, d *cli.Daemon, spec, base *api.ServiceSpec) (*api.ServiceSpec, error) {
	if err := u.checkLogin(c, ctx, d, spec.Task); err != nil {
		return nil, err
	}
	u.chooseInit(spec.Task, base.GetTask())
	if err := taskspec.RefuseGuardedAudiences(spec.GetTask().GetIdentity().GetAudiences()); err != nil {
		return nil, err
	}
	opt := servicespec.Options{Guarded: true, Current: base}
	if !u.asIs {
		opt.Images = deploy.Registries{}
	}
	u.logs.warn(c)
	u.pruneDockerFields(spec)
	answered := c.NoteAfter(ResolveSoon, "waiting for the registry to tell the digest of image "+spec.Task.Image)
	spec, warnings, err := servicespec.Complete(ctx, spec, opt)
	answered()
	for _, w := range warnings {
		c.Warn("%s", w.Text)
	}
	if spec.GetTask().GetIdentity() != nil && u.identifies() != "" {
		c.Warn("%s", deploy.IdentityWarning)
	}
	return spec, err
}

// namedFiles returns a record with only a name for each reference to a secret or config, keyed by
// that name. It needs no lookup, because a reference in a guarded zone is always a name.
func namedFiles(references []string) map[string]*api.Secret {
	all := map[string]*api.Secret{}
	for _, s := range references {
		r, _ := secrets.ParseReference(s) // checked before
		all[r.GetSecretName()] = &api.Secret{Name: r.GetSecretName()}
	}
	return all
}

// editService returns the change of a guarded service and the managers' record of the service. It
// returns nil for a service that the folder does not list. order is the value of --order.
func editService(ctx context.Context, c *cli.Run, d *cli.Daemon, name, order string) (*signing.Edit, *api.Service, error) {
	e, err := signing.EditOf(ctx, c, d, api.Kind_KIND_SERVICE, name)
	switch {
	case err != nil:
		return nil, nil, err
	case e == nil && order != "":
		return nil, nil, warden.Hint(warden.Errorf(warden.CodeUsage, "", "--order was given, but no guarded zone lists service %q", name),
			"check the name and --guard-dir")
	case e == nil:
		return nil, nil, signing.PrepareUnsigned(ctx, c, d, name)
	}
	s, err := d.Service(ctx, name, false)
	if cli.Code(err) == warden.CodeNotFound {
		err = warden.Hint(api.FromError(err), "the charter lists the service, so `wardenctl zone push "+e.Charter().Zone()+"` creates it")
	}
	return e, s, err
}

// updateOrder applies the flags to a listed order of the service, and never to the record s.
func updateOrder(c *cli.Run, ctx context.Context, d *cli.Daemon, e *signing.Edit, name string, s *api.Service, u *serviceChange) error {
	base, err := e.Order(name, u.order)
	if err != nil {
		return err
	}
	spec := api.Clone(base.Spec)
	missing := append(u.apply(spec, namedFiles(u.secretAdd), namedFiles(u.configAdd)), u.connect(spec)...)
	if spec.Task.Zone != base.Spec.Task.Zone {
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "updating service "+name, "a service cannot leave the guarded zone %s",
			base.Spec.Task.Zone),
			"create a service with another name in the other zone, and then remove this one; the data of its volumes does not follow")
	}
	if u.force { // Tasks may run any listed order, and all of them must be replaced.
		for _, o := range e.Charter().Orders(name) {
			spec.Task.Force = max(spec.Task.Force, o.Spec.GetTask().GetForce()+1)
		}
	}
	if err := cmp.Or(u.logs.apply(spec.Task), checkConnected(spec)); err != nil {
		return err
	}
	if spec, err = u.completeOrder(c, ctx, d, spec, base.Spec); err != nil {
		return err
	}
	if drift := e.Drift(base, s.GetSpec()); drift != "" && u.order == "" {
		c.Warn("%s", drift)
	}
	reply, err := deployOrder(ctx, c, d, e, s, spec, u.given("replicas"))
	if reply == nil {
		return err
	}
	return u.updated(c, ctx, d, name, s, missing, reply)
}

// deployOrder signs the spec and gives it to the service. Unless scales is set, the service keeps
// its number of replicas. The reply is nil after an error or a proposal.
func deployOrder(ctx context.Context, c *cli.Run, d *cli.Daemon, e *signing.Edit, s *api.Service, spec *api.ServiceSpec,
	scales bool) (*api.ChangeReply, error) {
	if err := e.SetService(spec); err != nil {
		return nil, err
	}
	if scales && spec.Replicas != s.GetSpec().GetReplicas() {
		WarnUnscaled(c, e, spec.Name)
	}
	if !scales && spec.Mode == api.ServiceMode_SERVICE_MODE_REPLICATED_JOB && s.GetSpec().GetReplicas() == 0 {
		c.Warn("job %[1]s has 0 replicas, so it does not run until you use `wardenctl service scale %[1]s=N`", spec.Name)
	}
	request := func() *api.UpdateServiceRequest {
		r := &api.UpdateServiceRequest{Reference: spec.Name, Version: s.GetMeta().GetVersion(), Spec: api.Clone(spec)}
		if !scales {
			r.Spec.Replicas = s.GetSpec().GetReplicas()
		}
		return r
	}
	// retrying repeats a call after the record has changed, as it does during a rollout.
	retrying := func(call func() error) error {
		for try := 1; ; try++ {
			err := call()
			if cli.Code(err) != warden.CodeConflict || try == updateTries {
				return err
			}
			if s, err = d.Service(ctx, spec.Name, false); err != nil {
				return err
			}
		}
	}
	if err := retrying(func() error {
		return deploy.Try(ctx, d.Control, &api.PlanStep{Of: &api.PlanStep_UpdateService{UpdateService: request()}})
	}); err != nil {
		return nil, err
	}
	if signed, err := signing.Commit(ctx, c, d, e); !signed {
		return nil, err
	}
	var reply *api.ChangeReply
	err := retrying(func() (err error) {
		reply, err = d.Control.UpdateService(ctx, request())
		return err
	})
	return reply, err
}

// WarnUnscaled warns if a proposal leaves out the scaling that the command asks for. "zone sign"
// scales a service only if the entry changes the number in the service's order.
func WarnUnscaled(c *cli.Run, e *signing.Edit, service string) {
	if signing.Proposes(c) && !e.Draft().Empty() && !e.Scales(service) {
		c.Warn("the proposal does not scale service %s; use `wardenctl service scale`, which needs no signature", service)
	}
}

// agreedTarget returns the order to which a service goes back, if the managers name the same order
// as the chain. After a rotation, that is the newest order. Otherwise it is the order before.
func agreedTarget(e *signing.Edit, name string, previous *api.ServiceSpec) (*guard.Order, error) {
	target, err := e.RollbackTarget(name, previous)
	if err != nil {
		return nil, err
	}
	rotated := e.Zone.Rotated(name)
	if rotated == (target == e.Charter().Orders(name)[0]) {
		return target, nil
	}
	why := "the managers would roll back to order %s, which is already the newest order; an earlier rollback may have been interrupted"
	if rotated {
		why = "the last signed change is a rotation, but the managers would go back to the older order %s"
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeDenied, "rolling back service "+name, why, target.Hash.Short()),
		"choose an order from `wardenctl zone charter "+e.Charter().Zone()+"`, and run `wardenctl service rollback --order HASH "+name+"`")
}

// DraftRollback adds the rollback of a stack's service to the entry. s is the managers' record. The
// managers choose the services, so the signed order must confirm that s belongs to the stack.
func DraftRollback(e *signing.Edit, stack string, s *api.Service) error {
	name := s.GetSpec().GetName()
	target, err := agreedTarget(e, name, deploy.Previous(s))
	if err != nil {
		return err
	}
	if target.Spec.GetLabels()[api.StackLabel] != stack {
		return warden.Hint(warden.Errorf(warden.CodeDenied, "rolling back service "+name,
			"its order %s does not belong to stack %s", target.Hash.Short(), stack), "see `wardenctl zone charter "+e.Charter().Zone()+"`")
	}
	return e.SetService(api.Clone(target.Spec))
}

// rollBackOrder makes an earlier order the newest, so that the next update starts from that order,
// and rolls the service back. The reply is nil after an error or a proposal.
func rollBackOrder(ctx context.Context, c *cli.Run, d *cli.Daemon, e *signing.Edit, name, order string,
	s *api.Service) (_ *api.ChangeReply, err error) {
	var target *guard.Order
	previous := deploy.Previous(s)
	if order == "" {
		target, err = agreedTarget(e, name, previous)
	} else {
		target, err = e.Order(name, order)
	}
	if err != nil {
		return nil, err
	}
	// A service that already has the chosen older order needs only the signature. The managers'
	// rollback would undo the last rotation of its secrets.
	has, _ := e.Charter().MatchService(s.GetSpec())
	agrees := order != "" && has == target && target != e.Charter().Orders(name)[0]
	if known, _ := e.Charter().MatchService(previous); known != target || agrees {
		return deployOrder(ctx, c, d, e, s, api.Clone(target.Spec), false)
	}
	if err := e.SetService(api.Clone(target.Spec)); err != nil {
		return nil, err
	}
	if e.Draft().Empty() {
		c.Note("service %s goes back to its newest order %s, so nothing is signed", name, target.Hash.Short())
	}
	if signed, err := signing.Commit(ctx, c, d, e); !signed {
		return nil, err
	}
	return d.Control.RollBackService(ctx, &api.ReferenceRequest{Reference: name})
}
