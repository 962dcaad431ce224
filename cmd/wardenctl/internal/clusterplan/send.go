package clusterplan

import (
	"context"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
)

// sendTries bounds the attempts at a step whose record keeps getting new versions.
const sendTries = 10

// Send makes the step's call. Logins and rotations of keys raise versions too, so Send reads the
// record again after a conflict. Errors: CodeConflict if the record is not as planned; those of the
// call.
func (s Step) Send(ctx context.Context, d *cli.Daemon) (reply *api.ChangeReply, err error) {
	version := s.version
	for range sendTries {
		if version == 0 && s.Call.GetCreateZone() == nil && s.Call.GetCreateOperator() == nil {
			if version, err = s.presentVersion(ctx, d); err != nil {
				return nil, err
			}
		}
		if reply, err = s.call(cli.ByContent(ctx), d.Control, version); cli.Code(err) != warden.CodeConflict {
			break
		}
		version = 0
	}
	return reply, err
}

// presentVersion returns the version of the step's record, if the record is as planned.
func (s Step) presentVersion(ctx context.Context, d *cli.Daemon) (version uint64, err error) {
	var in interface {
		stored
		proto.Message
	}
	switch basis := s.basis.(type) {
	case *api.Zone:
		in, err = cli.One(ctx, d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone, basis.Id)
	case *api.Operator:
		in, err = cli.One(ctx, d, api.Kind_KIND_OPERATOR, false, (*api.Object).GetOperator, basis.Id)
	default:
		in, err = d.Cluster(ctx)
	}
	if err != nil {
		return 0, err
	}
	var found proto.Message = in
	if _, isIssuer := s.basis.(*api.OIDCIssuer); isIssuer {
		found = in.(*api.Cluster).OIDCIssuer(s.object.name)
	}
	if !asPlanned(s.basis, found) {
		return 0, errChanged(s.object.String())
	}
	return in.GetMeta().GetVersion(), nil
}

func errChanged(what string) error {
	return warden.Hint(warden.Errorf(warden.CodeConflict, "", "somebody else has changed %s since the plan, and that change stays", what),
		"`wardenctl audit ls --since 1h` shows the change. To keep it, put it into the file before you repeat the command")
}

func (s Step) call(ctx context.Context, to api.ControlClient, version uint64) (*api.ChangeReply, error) {
	switch c := api.Clone(s.Call).Of.(type) {
	case *api.PlanStep_UpdateCluster:
		c.UpdateCluster.Version = version
		return to.UpdateCluster(ctx, c.UpdateCluster)
	case *api.PlanStep_CreateZone:
		return to.CreateZone(ctx, c.CreateZone)
	case *api.PlanStep_UpdateZone:
		c.UpdateZone.Version = version
		return to.UpdateZone(ctx, c.UpdateZone)
	case *api.PlanStep_RemoveZone:
		c.RemoveZone.Version = version
		return to.RemoveZone(ctx, c.RemoveZone)
	case *api.PlanStep_AddIssuer:
		c.AddIssuer.Version = version
		return to.AddIssuer(ctx, c.AddIssuer)
	case *api.PlanStep_RemoveIssuer:
		c.RemoveIssuer.Version = version
		return to.RemoveIssuer(ctx, c.RemoveIssuer)
	case *api.PlanStep_CreateOperator:
		return to.CreateOperator(ctx, c.CreateOperator)
	case *api.PlanStep_UpdateOperator:
		c.UpdateOperator.Version = version
		return to.UpdateOperator(ctx, c.UpdateOperator)
	case *api.PlanStep_RemoveOperator:
		c.RemoveOperator.Version = version
		return to.RemoveOperator(ctx, c.RemoveOperator)
	}
	return nil, warden.Errorf(warden.CodeInternal, "", "the step for %s has no call", s.object)
}
