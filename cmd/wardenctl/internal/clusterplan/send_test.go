package clusterplan

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
)

// oneOperator is a manager that has one operator, and checks versions.
type oneOperator struct {
	api.ControlClient
	record *api.Operator
}

func (m oneOperator) List(context.Context, *api.ListRequest, ...grpc.CallOption) (*api.ListReply, error) {
	return &api.ListReply{Objects: []*api.Object{{Of: &api.Object_Operator{Operator: m.record}}}}, nil
}

func (m oneOperator) RemoveOperator(_ context.Context, r *api.ReferenceRequest, _ ...grpc.CallOption) (*api.ChangeReply, error) {
	if r.Version != 0 && r.Version != m.record.Meta.Version {
		return nil, warden.Errorf(warden.CodeConflict, "", "another version")
	}
	return &api.ChangeReply{}, nil
}

func TestChangesSinceThePlan(t *testing.T) {
	const cluster = "zones: {a: {}}; operators: {x: {}}"
	p, err := planOf(t, cluster, "zones: {a: {}}", true)
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		change func(*api.Operator)
		want   warden.Code
	}{
		"a login":           {func(o *api.Operator) { o.Keys = []*api.OperatorKey{{Id: "new"}} }, ""},
		"a grant":           {func(o *api.Operator) { o.Grants = []*api.Grant{{Role: "auditor"}} }, warden.CodeConflict},
		"a grant that ends": {func(o *api.Operator) { o.Grants = []*api.Grant{{Role: "auditor", EndsNs: 1}} }, warden.CodeConflict},
	} {
		later := clusterOf(t, cluster)
		o := later.Operators[0]
		tt.change(o)
		o.Meta.Version++
		if _, err := p.Steps[0].Send(t.Context(), &cli.Daemon{Control: oneOperator{record: o}}); warden.CodeOf(err) != tt.want {
			t.Errorf("Send() after %s = %v, want code %q", name, err, tt.want)
		}
		if got := p.old.changedIn(stateOf(later)); (len(got) == 0) != (tt.want == "") {
			t.Errorf("changedIn() after %s = %q", name, got)
		}
	}
}
