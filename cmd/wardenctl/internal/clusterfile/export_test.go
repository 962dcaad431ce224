package clusterfile

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/remote"
)

func exported(t *testing.T, s *Setup) (stdout, stderr string) {
	var out, errs strings.Builder
	if err := export(cli.New(nil, &out, &errs), s); err != nil {
		t.Fatal(err)
	}
	return out.String(), errs.String()
}

func TestExport(t *testing.T) {
	s := &parse(t, example(t)).Setup
	ending := &api.Grant{Role: "auditor", EndsNs: 1}
	s.Operators[1].Grants = append(s.Operators[1].Grants, ending)
	s.Operators = append(s.Operators, &api.Operator{Name: "guest", Grants: []*api.Grant{ending}}, &api.Operator{Name: "007"})
	s.Cluster.OidcIssuers[0].PublicSecret = "not in the file"
	out, errs := exported(t, s)
	clitest.Golden(t, "export.txt", []byte(out+errs))

	_, closed := io.Pipe()
	closed.Close()
	if err := export(cli.New(nil, closed, io.Discard), s); err == nil {
		t.Error("export(a closed pipe) = nil, want an error")
	}
}

func TestExportWarnsOnlyBeyondTheLimits(t *testing.T) {
	s := &parse(t, example(t)).Setup
	team := s.Operators[2]
	for i := len(s.Operators); i < warden.OperatorsMax; i++ {
		s.Operators = append(s.Operators, &api.Operator{Name: fmt.Sprint("team-", i), Grants: team.Grants, OidcBindings: team.OidcBindings})
	}
	if _, errs := exported(t, s); errs != "" {
		t.Errorf("export(%d operators) warns: %s", len(s.Operators), errs)
	}
	team.OidcBindings[0] = "corp:groups=" + strings.Repeat("é", 250)
	if _, errs := exported(t, s); !strings.Contains(errs, "more than 4 MiB") {
		t.Errorf("export(a large cluster) warns %q, want the limit", errs)
	}
}

// manager answers as a manager does that has room for only one whole zone, and for no list of
// operators. Its list has a zone that is removed at once.
type manager struct {
	api.ControlClient
	*Setup
}

func (m manager) List(_ context.Context, r *api.ListRequest, _ ...grpc.CallOption) (*api.ListReply, error) {
	if r.Kind == api.Kind_KIND_CLUSTER {
		return &api.ListReply{Objects: []*api.Object{{Of: &api.Object_Cluster{Cluster: m.Cluster}}}}, nil
	}
	if r.Kind == api.Kind_KIND_OPERATOR || len(r.References) > 1 {
		return nil, warden.Errorf(warden.CodeTooLarge, "listing", "the answer is too large")
	}
	if slices.Contains(r.References, "removed") {
		return nil, cli.NoObject("zone", "removed")
	}
	reply := &api.ListReply{}
	for _, z := range append(m.Zones, &api.Zone{Name: "removed"}) {
		if len(r.References) == 0 {
			z = &api.Zone{Id: z.Name}
		} else if z.Name != r.References[0] {
			continue
		}
		reply.Objects = append(reply.Objects, &api.Object{Of: &api.Object_Zone{Zone: z}})
	}
	return reply, nil
}

func (m manager) Browse(context.Context, *api.BrowseRequest, ...grpc.CallOption) (api.Control_BrowseClient, error) {
	return &pieces{rest: m.Operators}, nil
}

type pieces struct {
	grpc.ClientStream
	rest []*api.Operator
}

func (p *pieces) Recv() (*api.BrowseReply, error) {
	if len(p.rest) == 0 {
		return nil, io.EOF
	}
	next := &api.Object{Of: &api.Object_Operator{Operator: p.rest[0]}}
	p.rest = p.rest[1:]
	return &api.BrowseReply{Lines: []*api.Line{{Object: next}}}, nil
}

func TestFetch(t *testing.T) {
	addField := func(m proto.Message) { m.ProtoReflect().SetUnknown([]byte{0xf8, 0x7f, 1}) }
	for name, c := range map[string]struct {
		change func(*Setup)
		want   warden.Code
	}{
		"large lists":                 {func(*Setup) {}, ""},
		"only some zones":             {func(s *Setup) { s.Cluster.IssuingGeneration = 0 }, warden.CodeDenied},
		"a new field of the cluster":  {func(s *Setup) { addField(s.Cluster) }, warden.CodeUnsupported},
		"a new field of an issuer":    {func(s *Setup) { addField(s.Cluster.OidcIssuers[0]) }, warden.CodeUnsupported},
		"a new field of an allowance": {func(s *Setup) { addField(s.Zones[2].TaskPolicy.ProtectedServices[0]) }, warden.CodeUnsupported},
		"a new confinement":           {func(s *Setup) { s.Zones[2].TaskPolicy.Confinement = 99 }, warden.CodeUnsupported},
		"a new quota":                 {func(s *Setup) { s.Zones[2].Quotas["new"] = 1 }, warden.CodeUnsupported},
		"a new role":                  {func(s *Setup) { s.Operators[0].Grants[0].Role = "new" }, warden.CodeUnsupported},
	} {
		s := &parse(t, example(t)).Setup
		s.Cluster.IssuingGeneration, s.Cluster.ApplyVersion = 1, warden.ApplyVersion
		c.change(s)
		got, err := Fetch(t.Context(), &cli.Daemon{Control: manager{Setup: s}, Remote: &remote.Client{}})
		if warden.CodeOf(err) != c.want {
			t.Errorf("Fetch(%s) = %v, want the code %q", name, err, c.want)
		} else if err == nil && !slices.Equal(Format(got), Format(s)) {
			t.Errorf("Fetch(%s) = %s, want %s", name, Format(got), Format(s))
		}
	}
}
