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
	"warden/internal/records"
)

// valueCalls holds the calls in which secrets and configs differ.
type valueCalls struct {
	kind   api.Kind
	create func(context.Context, *api.CreateSecretRequest, ...grpc.CallOption) (*api.ChangeReply, error)
	rotate func(context.Context, *api.RotateSecretRequest, ...grpc.CallOption) (*api.RotateSecretReply, error)
	update func(context.Context, *api.UpdateSecretRequest, ...grpc.CallOption) (*api.UpdateSecretReply, error)
	remove func(context.Context, *api.ReferenceRequest, ...grpc.CallOption) (*api.ChangeReply, error)
}

func (a *applier) values(ctx context.Context) error {
	c := a.control
	if err := a.valuesOf(ctx, valueCalls{api.Kind_KIND_SECRET, c.CreateSecret, c.RotateSecret, c.UpdateSecret, c.RemoveSecret}); err != nil {
		return err
	}
	return a.valuesOf(ctx, valueCalls{api.Kind_KIND_CONFIG, c.CreateConfig, c.RotateConfig, c.UpdateConfig, c.RemoveConfig})
}

func (a *applier) valuesOf(ctx context.Context, calls valueCalls) error {
	config := calls.kind == api.Kind_KIND_CONFIG
	concerns := func(name string) bool {
		return a.concerns(func(l *api.CharterLines) bool {
			return slices.ContainsFunc(l.GetValues(), func(v *api.ValueLine) bool { return v.Config == config && v.Name == name })
		})
	}
	stored := map[string]*api.Secret{}
	err := records.Browse(ctx, a.control, &api.BrowseRequest{Kind: calls.kind, Whole: true}, func(o *api.Object) {
		if s := cmp.Or(o.GetSecret(), o.GetConfig()); s.GetGuarded() && slices.Contains(s.Zones, a.zone.Name()) && concerns(s.Name) {
			stored[s.Name] = s
		}
	})
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		if err := a.removeUnlisted(ctx, calls, stored[name]); err != nil {
			return err
		}
	}
	for _, v := range a.charter.Values() {
		if v == a.charter.Value(config, v.Name, 0) && concerns(v.Name) {
			if err := a.upload(ctx, calls, v, stored[v.Name]); err != nil {
				a.failed = append(a.failed, err)
			}
		}
	}
	return nil
}

func (a *applier) removeUnlisted(ctx context.Context, calls valueCalls, s *api.Secret) error {
	remove := func(what, reference string) {
		a.remove(what, func() (*api.ChangeReply, error) {
			return calls.remove(ctx, &api.ReferenceRequest{Reference: reference})
		})
	}
	what := guard.Noun(s.Config) + " " + s.Name
	if a.charter.Value(s.Config, s.Name, 0) == nil {
		remove(what, s.Id)
		return nil
	}
	reply, err := a.control.List(ctx, &api.ListRequest{Kind: calls.kind, References: []string{s.Id}})
	for _, use := range reply.GetUses() {
		if a.charter.Value(s.Config, s.Name, use.Version) == nil {
			remove(fmt.Sprintf("version %d of %s", use.Version, what), fmt.Sprintf("%s@%d", s.Id, use.Version))
		}
	}
	return err
}

// upload sends the versions up to last that are newer than the stored record, which may be nil.
func (a *applier) upload(ctx context.Context, calls valueCalls, last *api.ValueLine, stored *api.Secret) error {
	if stored.GetCurrentVersion() >= last.Version {
		// After a restore, the record may belong to an earlier secret or config of the same name.
		reply, err := a.control.ReadCharter(ctx, &api.ReadCharterRequest{Zone: a.zone.Name(), After: a.charter.Length(), Values: [][]byte{last.Hash}})
		if err != nil {
			return err
		}
		if len(reply.GetValues()) == 0 {
			if _, err := calls.remove(ctx, &api.ReferenceRequest{Reference: stored.Id}); err != nil {
				return warden.Hint(warden.Wrap("the managers have a different value for "+ValueName(last), api.FromError(err)),
					"remove the services that use it with `wardenctl service rm`, run `wardenctl zone push "+a.zone.Name()+"`, and create the services again")
			}
			stored = nil
		}
	}
	current := stored.GetCurrentVersion()
	for _, v := range a.charter.Versions(last.Config, last.Name) {
		if v.Version <= current {
			continue
		}
		data, err := a.zone.Value(guard.HashOf(v.Hash))
		switch {
		case err != nil:
			a.failed = append(a.failed, warden.Wrap(ValueName(v), err))
			continue
		case current == 0:
			r := records.Create(a.zone.Name(), v, data)
			r.Labels = last.Labels
			_, err = calls.create(ctx, r)
		default:
			_, err = calls.rotate(ctx, records.Rotate(v, data))
		}
		if err != nil {
			return err
		}
		current = v.Version
		a.done("stored "+ValueName(v), nil)
	}
	if stored != nil && !maps.Equal(stored.Labels, last.Labels) {
		_, err := calls.update(ctx, &api.UpdateSecretRequest{Reference: stored.Id, Labels: last.Labels})
		a.note("updated the labels of "+guard.Noun(last.Config)+" "+last.Name, nil, err)
	}
	return nil
}
