package signer

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/internal/records"
)

type removeCall func(context.Context, *api.ReferenceRequest, ...grpc.CallOption) (*api.ChangeReply, error)

// valueCalls holds the calls in which secrets and configs differ.
type valueCalls struct {
	kind   api.Kind
	create func(context.Context, *api.CreateSecretRequest, ...grpc.CallOption) (*api.ChangeReply, error)
	rotate func(context.Context, *api.RotateSecretRequest, ...grpc.CallOption) (*api.RotateSecretReply, error)
	update func(context.Context, *api.UpdateSecretRequest, ...grpc.CallOption) (*api.UpdateSecretReply, error)
	remove removeCall
}

func (p *Plan) values(ctx context.Context) error {
	c := p.control
	if err := p.valuesOf(ctx, valueCalls{api.Kind_KIND_SECRET, c.CreateSecret, c.RotateSecret, c.UpdateSecret, c.RemoveSecret}); err != nil {
		return err
	}
	return p.valuesOf(ctx, valueCalls{api.Kind_KIND_CONFIG, c.CreateConfig, c.RotateConfig, c.UpdateConfig, c.RemoveConfig})
}

func (p *Plan) valuesOf(ctx context.Context, calls valueCalls) error {
	config := calls.kind == api.Kind_KIND_CONFIG
	concerns := func(name string) bool {
		return p.concerns(func(l *api.CharterLines) bool {
			return slices.ContainsFunc(l.GetValues(), func(v *api.ValueLine) bool { return v.Config == config && v.Name == name })
		})
	}
	stored := map[string]*api.Secret{}
	err := records.Browse(ctx, p.control, &api.BrowseRequest{Kind: calls.kind, Whole: true}, func(o *api.Object) {
		if s := cmp.Or(o.GetSecret(), o.GetConfig()); s.GetGuarded() && slices.Contains(s.Zones, p.zone.Name()) && concerns(s.Name) {
			stored[s.Name] = s
		}
	})
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		if err := p.removeUnlisted(ctx, calls, stored[name]); err != nil {
			return err
		}
	}
	for _, v := range p.charter.Values() {
		if v != p.charter.Value(config, v.Name, 0) || !concerns(v.Name) {
			continue
		}
		if s := stored[v.Name]; p.replaced[s.GetId()] {
			p.upload(calls, v, nil)
		} else {
			p.upload(calls, v, s)
		}
	}
	return nil
}

// removeUnlisted plans the removal of the record or of its unlisted versions.
func (p *Plan) removeUnlisted(ctx context.Context, calls valueCalls, s *api.Secret) error {
	what := guard.Noun(s.Config) + " " + s.Name
	if p.charter.Value(s.Config, s.Name, 0) == nil {
		p.remove(what, calls.remove, s.Id)
		return nil
	}
	reply, err := p.control.List(ctx, &api.ListRequest{Kind: calls.kind, References: []string{s.Id}})
	if err != nil {
		return err
	}
	uses := reply.GetUses()
	p.replaced[s.Id], err = p.charter.Supersedes(s, func(line *api.ValueLine) (bool, error) {
		if !slices.ContainsFunc(uses, func(u *api.SecretUse) bool { return u.Version == line.Version }) {
			return false, nil
		}
		// The managers return a value only if they have stored one with this hash.
		read, err := p.control.ReadCharter(ctx, &api.ReadCharterRequest{Zone: p.zone.Name(), After: p.charter.Length(), Values: [][]byte{line.Hash}})
		return len(read.GetValues()) == 0, err
	})
	if err != nil {
		return err
	}
	if p.replaced[s.Id] {
		p.remove("the earlier "+what, calls.remove, s.Id)
		return nil
	}
	for _, use := range uses {
		if p.charter.Value(s.Config, s.Name, use.Version) == nil {
			p.remove(fmt.Sprintf("version %d of %s", use.Version, what), calls.remove, fmt.Sprintf("%s@%d", s.Id, use.Version))
		}
	}
	return nil
}

// upload plans to send the versions up to last that are newer than the stored record, which may be
// nil.
func (p *Plan) upload(calls valueCalls, last *api.ValueLine, stored *api.Secret) {
	versions := slices.DeleteFunc(slices.Clone(p.charter.Versions(last.Config, last.Name)), func(v *api.ValueLine) bool {
		return v.Version <= stored.GetCurrentVersion()
	})
	for _, v := range versions {
		p.show("store %s", ValueName(v))
	}
	p.rotated[stored.GetId()] = stored != nil && len(versions) > 0
	p.steps = append(p.steps, func(ctx context.Context) {
		if err := p.send(ctx, calls, versions, stored != nil); err != nil {
			p.failed = append(p.failed, err)
		}
	})
	if what := guard.Noun(last.Config) + " " + last.Name; stored != nil && !maps.Equal(stored.Labels, last.Labels) {
		p.show("update the labels of %s", what)
		p.steps = append(p.steps, func(ctx context.Context) {
			_, err := calls.update(ctx, &api.UpdateSecretRequest{Reference: stored.Id, Labels: last.Labels})
			p.note("updated the labels of "+what, nil, err)
		})
	}
}

// send stores versions of one secret or config, oldest first. It skips those that the folder lacks.
func (p *Plan) send(ctx context.Context, calls valueCalls, versions []*api.ValueLine, exists bool) error {
	for _, v := range versions {
		data, err := p.zone.Value(guard.HashOf(v.Hash))
		switch {
		case err != nil:
			p.failed = append(p.failed, warden.Wrap(ValueName(v), err))
			continue
		case exists:
			_, err = calls.rotate(ctx, records.Rotate(v, data))
		default:
			r := records.Create(p.zone.Name(), v, data)
			r.Labels = versions[len(versions)-1].Labels
			_, err = calls.create(ctx, r)
		}
		if err != nil {
			return err
		}
		exists = true
		p.done("stored "+ValueName(v), nil)
	}
	return nil
}
