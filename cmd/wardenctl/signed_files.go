package main

import (
	"context"
	"fmt"

	"warden"
	"warden/api"
)

// createSigned creates a secret or config, and signs it first if its zone is guarded. The reply is
// nil after an error or a proposal.
func (k fileKind) createSigned(c *cli, ctx context.Context, d *daemon, r *api.CreateSecretRequest) (*api.ChangeReply, error) {
	e, err := c.editIn(ctx, d, r.Zones...)
	if err == nil {
		err = c.checkIntent(e)
	}
	if err != nil {
		return nil, err
	}
	if e == nil {
		return k.create(d.control, ctx, r)
	}
	v, err := e.CreateValue(k.kind == api.Kind_KIND_CONFIG, r)
	if err != nil {
		return nil, err
	}
	step := &api.PlanStep{Of: &api.PlanStep_CreateSecret{CreateSecret: v.Create()}}
	if v.Line.Config {
		step.Of = &api.PlanStep_CreateConfig{CreateConfig: v.Create()}
	}
	if signed, err := c.commit(ctx, d, e, step); !signed {
		return nil, err
	}
	return k.create(d.control, ctx, v.Create())
}

// rotateSigned is like createSigned for a new version.
func (k fileKind) rotateSigned(c *cli, ctx context.Context, d *daemon, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	e, err := c.editOf(ctx, d, k.kind, r.Reference)
	if err == nil {
		err = c.checkIntent(e)
	}
	if err == nil && e == nil && k.kind == api.Kind_KIND_CONFIG {
		err = c.prepareUnsigned(ctx, d, r.Reference)
	}
	if err != nil {
		return nil, err
	}
	if e == nil {
		return k.rotate(d.control, ctx, r)
	}
	v, err := e.RotateValue(k.kind == api.Kind_KIND_CONFIG, r, c.requestID)
	if err != nil {
		return nil, err
	}
	step := &api.PlanStep{Of: &api.PlanStep_RotateSecret{RotateSecret: v.Rotate()}}
	if v.Line.Config {
		step.Of = &api.PlanStep_RotateConfig{RotateConfig: v.Rotate()}
	}
	if signed, err := c.commit(ctx, d, e, step); !signed {
		return nil, err
	}
	if e.Draft().Empty() {
		fmt.Fprintf(c.stderr, "wardenctl: note: version %d of %s %s already has this value, so nothing is signed\n", v.Line.Version, k.noun, v.Line.Name)
		if found, _ := listed(ctx, d, k.kind, false, k.get, v.Line.Name); len(found) == 1 && found[0].CurrentVersion == v.Line.Version {
			return &api.RotateSecretReply{Version: v.Line.Version}, nil
		}
	}
	return k.rotate(d.control, ctx, v.Rotate())
}

// checkIntent refuses --unguarded for a change in a guarded zone, and --propose for any other.
func (c *cli) checkIntent(e *edit) error {
	switch {
	case e == nil:
		return c.refusePropose()
	case c.unguarded:
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--unguarded was given, but the change is for the guarded zone %s", e.Charter().Zone()), "leave out --unguarded")
	}
	return nil
}
