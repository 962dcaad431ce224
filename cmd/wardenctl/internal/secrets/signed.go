package secrets

import (
	"context"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/signing"
)

// createSigned creates a secret or config, and signs it first if its zone is guarded. The reply is
// nil after an error or a proposal.
func (k FileKind) createSigned(c *cli.Run, ctx context.Context, d *cli.Daemon, r *api.CreateSecretRequest) (*api.ChangeReply, error) {
	e, err := signing.EditIn(ctx, c, d, r.Zones...)
	if err == nil {
		err = CheckIntent(c, e)
	}
	if err != nil {
		return nil, err
	}
	if e == nil {
		return k.create(d.Control, ctx, r)
	}
	v, err := e.CreateValue(k.Kind == api.Kind_KIND_CONFIG, r)
	if err != nil {
		return nil, err
	}
	step := &api.PlanStep{Of: &api.PlanStep_CreateSecret{CreateSecret: v.Create()}}
	if v.Line.Config {
		step.Of = &api.PlanStep_CreateConfig{CreateConfig: v.Create()}
	}
	if signed, err := signing.Commit(ctx, c, d, e, step); !signed {
		return nil, err
	}
	return k.create(d.Control, ctx, v.Create())
}

// rotateSigned is like createSigned for a new version.
func (k FileKind) rotateSigned(c *cli.Run, ctx context.Context, d *cli.Daemon, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	e, err := signing.EditOf(ctx, c, d, k.Kind, r.Reference)
	if err == nil {
		err = CheckIntent(c, e)
	}
	if err == nil && e == nil && k.Kind == api.Kind_KIND_CONFIG {
		err = signing.PrepareUnsigned(ctx, c, d, r.Reference)
	}
	if err != nil {
		return nil, err
	}
	if e == nil {
		return k.rotate(d.Control, ctx, r)
	}
	v, err := e.RotateValue(k.Kind == api.Kind_KIND_CONFIG, r, c.RequestID)
	if err != nil {
		return nil, err
	}
	step := &api.PlanStep{Of: &api.PlanStep_RotateSecret{RotateSecret: v.Rotate()}}
	if v.Line.Config {
		step.Of = &api.PlanStep_RotateConfig{RotateConfig: v.Rotate()}
	}
	if signed, err := signing.Commit(ctx, c, d, e, step); !signed {
		return nil, err
	}
	if e.Draft().Empty() {
		c.Note("version %d of %s %s already has this value, so nothing is signed", v.Line.Version, k.Noun, v.Line.Name)
		if found, _ := cli.Listed(ctx, d, k.Kind, false, k.Get, v.Line.Name); len(found) == 1 && found[0].CurrentVersion == v.Line.Version {
			return &api.RotateSecretReply{Version: v.Line.Version}, nil
		}
	}
	return k.rotate(d.Control, ctx, v.Rotate())
}

// CheckIntent refuses --unguarded for a change in a guarded zone, and --propose for any other.
func CheckIntent(c *cli.Run, e *signing.Edit) error {
	switch {
	case e == nil:
		return signing.RefusePropose(c)
	case c.Unguarded:
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--unguarded was given, but the change is for the guarded zone %s",
			e.Charter().Zone()), "leave out --unguarded")
	}
	return nil
}
