package control_test

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

func many(n int, of string) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprintf(of, i))
	}
	return out
}

func labels(n int) map[string]string {
	m := map[string]string{}
	for i := range n {
		m[fmt.Sprint(i)] = ""
	}
	return m
}

func spec(change func(*api.ServiceSpec)) *api.CreateServiceRequest {
	s := &api.ServiceSpec{Name: "new", Replicas: 1, Task: &api.TaskSpec{Image: "host"}}
	change(s)
	return &api.CreateServiceRequest{Spec: s}
}

func task(change func(*api.TaskSpec)) *api.CreateServiceRequest {
	return spec(func(s *api.ServiceSpec) { change(s.Task) })
}

func placed(p *api.Placement) *api.CreateServiceRequest {
	return spec(func(s *api.ServiceSpec) { s.Placement = p })
}

// connected asks for a service in the networks that publishes the ports.
func connected(networks []string, ports ...*api.PortConfig) *api.CreateServiceRequest {
	return spec(func(s *api.ServiceSpec) {
		s.Ports, s.Task.Network = ports, &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
		for _, n := range networks {
			s.Task.Network.Networks = append(s.Task.Network.Networks, &api.NetworkAttachment{NetworkName: n})
		}
	})
}

func secretRefs(refs ...*api.SecretReference) *api.CreateServiceRequest {
	return task(func(t *api.TaskSpec) { t.Secrets = refs })
}

// Each bad request is refused with the code and text of its row, and changes no record. Every
// unary method needs a row, apart from those listed at the end.
func TestRefusals(t *testing.T) {
	up, down, leaving := worker("up"), worker("down"), worker("leaving")
	leaving.Role = api.Role_ROLE_MANAGER // its demotion is going on
	db, card := storetest.Secret("db"), storetest.Secret("card", "pci")
	web := storetest.Service("web", "default", storetest.Reference(db))
	card1, db1 := storetest.SecretVersion(card, 1), storetest.SecretVersion(db, 1)
	token := storetest.Token(api.Role_ROLE_WORKER)
	gone := &api.Tombstone{Id: warden.NewID(), Hostname: "gone", Role: api.Role_ROLE_WORKER, RemovedNs: 1e18}
	twin1, twin2 := worker("twin"), worker("twin")
	var big []store.Record
	var bigRefs []*api.SecretReference
	for i := range 9 {
		s := storetest.Secret(fmt.Sprintf("big%d", i))
		v := storetest.SecretVersion(s, 1)
		v.SizeBytes = warden.SecretBytesMax
		big, bigRefs = append(big, s, v), append(bigRefs, &api.SecretReference{SecretName: s.Name})
	}
	w := newWorld(t, append(big, up, down, leaving, db, card, db1, card1, web, token, gone, twin1, twin2)...)
	for _, n := range []*api.CreateNetworkRequest{{Name: "back"}, {Name: "cards", Zones: []string{"pci"}}, {Name: "vault", Internal: true}} {
		do[*api.ChangeReply](t, w.Server, "CreateNetwork", n)
	}
	w.cluster.liveness[up.Id] = api.Liveness_LIVENESS_READY
	w.cluster.liveness[down.Id] = api.Liveness_LIVENESS_DOWN
	noQuorum := warden.Hint(warden.Errorf(warden.CodeNoQuorum, "", "it is the only one"), "promote first")

	update := func(ref string, version uint64, change func(*api.ServiceSpec)) *api.UpdateServiceRequest {
		s := api.Clone(web.Spec)
		s.Task.Secrets[0].SecretId = "" // the secret is found by name
		change(s)
		return &api.UpdateServiceRequest{Reference: ref, Version: version, Spec: s}
	}
	type row struct {
		method string
		req    proto.Message
		code   warden.Code
		text   string // in the error or its hint
		stays  error
	}
	ref := func(s string) *api.ReferenceRequest { return &api.ReferenceRequest{Reference: s} }
	node := func(s string) *api.UpdateNodeRequest { return &api.UpdateNodeRequest{Reference: s} }
	on := true
	rows := []row{
		{method: "List", req: &api.ListRequest{}, code: warden.CodeInvalid, text: "unknown kind"},
		{method: "List", req: &api.ListRequest{Kind: 99}, code: warden.CodeInvalid, text: "unknown kind 99"},
		{method: "List", req: &api.ListRequest{Kind: api.Kind_KIND_NODE, References: []string{"nobody"}}, code: warden.CodeNotFound, text: "nobody"},
		{method: "List", req: &api.ListRequest{Kind: api.Kind_KIND_NODE, References: []string{"twin"}}, code: warden.CodeAmbiguous, text: "more characters"},
		{method: "List", req: &api.ListRequest{Kind: api.Kind_KIND_EXPOSURE, References: []string{"nobody"}}, code: warden.CodeNotFound},
		{method: "List", req: &api.ListRequest{Kind: api.Kind_KIND_SECRET_VERSION, References: []string{"nobody"}}, code: warden.CodeNotFound},
		{method: "List", req: &api.ListRequest{Kind: api.Kind_KIND_NODE, References: many(1001, "n%d")}, code: warden.CodeTooLarge},

		{method: "UpdateCluster", req: &api.UpdateClusterRequest{LeafTtlNs: int64(warden.LeafTTLMin) - 1}, code: warden.CodeInvalid, text: "give one from"},
		{method: "UpdateCluster", req: &api.UpdateClusterRequest{LeafTtlNs: int64(warden.LeafTTLMax) + 1}, code: warden.CodeInvalid, text: "out of range"},
		{method: "UpdateCluster", req: &api.UpdateClusterRequest{LeafTtlNs: -1}, code: warden.CodeInvalid},
		{method: "UpdateCluster", req: &api.UpdateClusterRequest{Autolock: &on, UnlockRecipient: make([]byte, 32)}, code: warden.CodeInvalid, text: "low order"},
		{method: "RotateUnlockKey", req: &api.RotateUnlockKeyRequest{UnlockRecipient: recipient(t)}, code: warden.CodeInvalid, text: "--autolock=true"},
		{method: "RotateUnlockKey", req: &api.RotateUnlockKeyRequest{}, code: warden.CodeInvalid, text: "0 bytes"},
		{method: "RequestIssuing", req: &api.RequestIssuingRequest{}, stays: warden.Errorf(warden.CodeCorrupt, "", "no keyset"), code: warden.CodeCorrupt, text: "no keyset"},
		{method: "RotateCA", req: &api.RotateCARequest{DeadlineNs: -1}, code: warden.CodeInvalid, text: "deadline"},
		{method: "RotateCA", req: &api.RotateCARequest{DeadlineNs: int64(warden.RotationMax) + 1}, code: warden.CodeInvalid, text: "deadline"},
		{method: "RotateCA", req: &api.RotateCARequest{OnDeadline: 9}, code: warden.CodeInvalid, text: "unknown"},
		{method: "RotateCA", req: &api.RotateCARequest{Place: 9}, code: warden.CodeInvalid, text: "unknown"},
		{method: "RotateCA", req: &api.RotateCARequest{RootCert: make([]byte, warden.CertBytesMax+1)}, code: warden.CodeTooLarge},
		{method: "RotateIssuing", req: &api.RotateIssuingRequest{}, stays: warden.Errorf(warden.CodeTooLarge, "", "no room"), code: warden.CodeTooLarge, text: "no room"},

		{method: "CreateToken", req: &api.CreateTokenRequest{}, code: warden.CodeInvalid, text: "neither worker nor manager"},
		{method: "CreateToken", req: &api.CreateTokenRequest{Role: 7}, code: warden.CodeInvalid},
		{method: "CreateToken", req: &api.CreateTokenRequest{Role: 1, TtlNs: 1}, code: warden.CodeInvalid, text: "give one from"},
		{method: "CreateToken", req: &api.CreateTokenRequest{Role: 1, TtlNs: int64(warden.TokenTTLMax) + 1}, code: warden.CodeInvalid},
		{method: "CreateToken", req: &api.CreateTokenRequest{Role: 2, Zone: "pcl"}, code: warden.CodeNotFound, text: "zone create"},
		{method: "CreateToken", req: &api.CreateTokenRequest{Role: 1, Cidr: "10.0.0.1/8"}, code: warden.CodeInvalid, text: "10.1.0.0/16"},
		{method: "CreateToken", req: &api.CreateTokenRequest{Role: 1, Hostname: strings.Repeat("h", 254)}, code: warden.CodeInvalid},
		{method: "CreateToken", req: &api.CreateTokenRequest{Role: 1, Hostname: "a b"}, code: warden.CodeInvalid},
		{method: "RevokeToken", req: ref("nobody"), code: warden.CodeNotFound},

		{method: "UpdateNode", req: node("nobody"), code: warden.CodeNotFound},
		{method: "UpdateNode", req: node(""), code: warden.CodeInvalid},
		{method: "UpdateNode", req: &api.UpdateNodeRequest{Reference: "up", Availability: 9}, code: warden.CodeInvalid, text: "availability"},
		{method: "UpdateNode", req: &api.UpdateNodeRequest{Reference: "up", Role: 9}, code: warden.CodeInvalid, text: "role"},
		{method: "UpdateNode", req: &api.UpdateNodeRequest{Reference: "up", Zone: "pcl"}, code: warden.CodeNotFound, text: "zone ls"},
		{method: "UpdateNode", req: &api.UpdateNodeRequest{Reference: "up", LabelsAdd: labels(warden.LabelsMax + 1)}, code: warden.CodeTooLarge},
		{method: "UpdateNode", req: &api.UpdateNodeRequest{Reference: "up", LabelsAdd: map[string]string{"": "x"}}, code: warden.CodeInvalid},
		{method: "UpdateNode", req: &api.UpdateNodeRequest{Reference: "up", LabelsAdd: map[string]string{"k": strings.Repeat("v", 513)}}, code: warden.CodeInvalid},
		{method: "UpdateNode", req: &api.UpdateNodeRequest{Reference: "down", Role: api.Role_ROLE_MANAGER}, code: warden.CodeNoQuorum, text: "start its daemon"},
		{method: "UpdateNode", req: &api.UpdateNodeRequest{Reference: "leaving", Role: api.Role_ROLE_MANAGER}, code: warden.CodeConflict, text: "few seconds"},
		{method: "UpdateNode", req: &api.UpdateNodeRequest{Reference: w.self, Role: api.Role_ROLE_WORKER}, stays: noQuorum, code: warden.CodeNoQuorum, text: "promote first"},

		{method: "RemoveNode", req: &api.RemoveNodeRequest{Reference: "nobody"}, code: warden.CodeNotFound},
		{method: "RemoveNode", req: &api.RemoveNodeRequest{Reference: "twin"}, code: warden.CodeAmbiguous},
		{method: "RemoveNode", req: &api.RemoveNodeRequest{Reference: gone.Id}, code: warden.CodeNotFound, text: "removed at 2001-09-09T01:46:40Z"},
		{method: "RemoveNode", req: &api.RemoveNodeRequest{Reference: "up"}, code: warden.CodeInUse, text: "--force"},
		{method: "RemoveNode", req: &api.RemoveNodeRequest{Reference: "twin", Force: true}, code: warden.CodeAmbiguous},
		{method: "RemoveNode", req: &api.RemoveNodeRequest{Reference: w.self}, code: warden.CodeInUse, text: "node demote"},
		{method: "RemoveNode", req: &api.RemoveNodeRequest{Reference: w.self, Force: true}, stays: noQuorum, code: warden.CodeNoQuorum, text: "promote first"},
		{method: "RemoveNode", req: &api.RemoveNodeRequest{Reference: w.self, Compromised: true}, stays: noQuorum, code: warden.CodeNoQuorum},

		{method: "CreateZone", req: &api.CreateZoneRequest{Name: "PCI"}, code: warden.CodeInvalid, text: "a-z"},
		{method: "CreateZone", req: &api.CreateZoneRequest{}, code: warden.CodeInvalid},
		{method: "CreateZone", req: &api.CreateZoneRequest{Name: "pci"}, code: warden.CodeExists, text: "another name"},
		{method: "UpdateZone", req: &api.UpdateZoneRequest{Reference: "nobody"}, code: warden.CodeNotFound},
		{method: "InviteOperator", req: &api.InviteOperatorRequest{Name: "alice"}, code: warden.CodeInvalid},
		{method: "UpdateOperator", req: &api.UpdateOperatorRequest{Reference: "alice"}, code: warden.CodeNotFound},
		{method: "RemoveOperator", req: ref("alice"), code: warden.CodeNotFound},
		{method: "CreateOperator", req: &api.CreateOperatorRequest{Name: "alice"}, code: warden.CodeInvalid, text: "needs a role"},
		{method: "AddIssuer", req: &api.AddIssuerRequest{Issuer: &api.OIDCIssuer{Name: "a", Url: "http://a.example"}}, code: warden.CodeInvalid, text: "HTTPS"},
		{method: "RemoveIssuer", req: ref("corp"), code: warden.CodeNotFound, text: "no OIDC issuer"},
		{method: "ExportKey", req: &api.ExportKeyRequest{}, code: warden.CodeInvalid},
		{method: "RenewKey", req: &api.RenewKeyRequest{}, code: warden.CodeInvalid},
		{method: "RemoveZone", req: ref("nobody"), code: warden.CodeNotFound},
		{method: "RemoveZone", req: ref("default"), code: warden.CodeDenied},
		{method: "RemoveZone", req: ref("pci"), code: warden.CodeInUse, text: "secret card"},

		{method: "CreateNetwork", req: &api.CreateNetworkRequest{Name: "n t"}, code: warden.CodeInvalid, text: "a-z"},
		{method: "CreateNetwork", req: &api.CreateNetworkRequest{Name: "host"}, code: warden.CodeInvalid, text: "another name"},
		{method: "CreateNetwork", req: &api.CreateNetworkRequest{Name: "new", Labels: labels(65)}, code: warden.CodeTooLarge},
		{method: "CreateNetwork", req: &api.CreateNetworkRequest{Name: "new", Zones: []string{"pcl"}}, code: warden.CodeNotFound, text: "zone create"},
		{method: "CreateNetwork", req: &api.CreateNetworkRequest{Name: "back"}, code: warden.CodeExists, text: "another name"},
		{method: "CreateNetwork", req: &api.CreateNetworkRequest{Name: "new", Subnet: "10.0.0.1/33"}, code: warden.CodeInvalid, text: "10.0.0.1/33"},
		{method: "RemoveNetwork", req: ref("nobody"), code: warden.CodeNotFound},
		{method: "CheckPlan", req: &api.CheckPlanRequest{Steps: make([]*api.PlanStep, 34865)}, code: warden.CodeTooLarge, text: "the limit is 34864"},
		{method: "CheckPlan", req: &api.CheckPlanRequest{Steps: []*api.PlanStep{{SizeBytes: 64<<20 + 1}}}, code: warden.CodeTooLarge, text: "its secrets and configs"},
		{method: "ExplainPlacement", req: &api.ExplainPlacementRequest{}, code: warden.CodeInvalid, text: "want a service"},
		{method: "DiagnoseNetwork", req: &api.DiagnoseNetworkRequest{Services: []string{"nobody"}}, code: warden.CodeNotFound},
		{method: "DiagnoseNetwork", req: &api.DiagnoseNetworkRequest{Services: []string{"web", "web", "web"}}, code: warden.CodeInvalid},

		{method: "CreateService", req: &api.CreateServiceRequest{}, code: warden.CodeInvalid, text: "spec"},
		{method: "CreateService", req: &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "new"}}, code: warden.CodeInvalid},
		{method: "CreateService", req: spec(func(s *api.ServiceSpec) { s.Name = "no!" }), code: warden.CodeInvalid},
		{method: "CreateService", req: spec(func(s *api.ServiceSpec) { s.Name = "web" }), code: warden.CodeExists, text: "another name"},
		{method: "CreateService", req: spec(func(s *api.ServiceSpec) { s.Replicas = warden.ReplicasMax + 1 }), code: warden.CodeTooLarge},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Constraints = many(10_000, "node.labels.a%d==b") }), code: warden.CodeInvalid, text: "10000 constraints; the limit is 32"},
		{method: "CreateService", req: placed(&api.Placement{Spreads: many(10_000, "node.labels.a%d")}), code: warden.CodeTooLarge, text: "10000 placement preferences; the limit is 8"},
		{method: "CreateService", req: placed(&api.Placement{Spreads: []string{"rack"}}), code: warden.CodeInvalid, text: "spread=node.labels.NAME"},
		{method: "CreateService", req: placed(&api.Placement{Spreads: []string{"node.labels.a", "node.labels.a"}}), code: warden.CodeInvalid, text: "twice"},
		{method: "CreateService", req: placed(&api.Placement{Affinities: []string{"db"}}), code: warden.CodeInvalid, text: "service==NAME"},
		{method: "CreateService", req: placed(&api.Placement{AntiAffinities: []string{"service!=db"}}), code: warden.CodeInvalid, text: "use --anti-affinity"},
		{method: "CreateService", req: placed(&api.Placement{Affinities: []string{"service == db"}, AntiAffinities: []string{"service==db"}}), code: warden.CodeInvalid, text: "with and without"},
		{method: "CreateService", req: placed(&api.Placement{Strategy: 9}), code: warden.CodeInvalid, text: "spread, binpack and random"},
		{method: "CreateService", req: spec(func(s *api.ServiceSpec) { s.Labels = labels(65) }), code: warden.CodeTooLarge},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Labels = labels(65) }), code: warden.CodeTooLarge},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Image = "" }), code: warden.CodeInvalid, text: "image"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Image = strings.Repeat("i", 257) }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Command = many(257, "%d") }), code: warden.CodeInvalid, text: "words"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Command = []string{strings.Repeat("c", 64<<10+1)} }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Env = many(257, "A%d=1") }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Env = []string{"A"} }), code: warden.CodeInvalid, text: "KEY=VALUE"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Env = []string{"A B=x"} }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Env = []string{"A=\x00"} }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Env = []string{"A=" + strings.Repeat("v", 32<<10)} }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Constraints = []string{"node.role"} }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Constraints = many(33, "node.labels.a%d==1") }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Zone = "pcl" }), code: warden.CodeNotFound, text: "zone create"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Resources = &api.Resources{LimitNanoCpus: -1} }), code: warden.CodeInvalid, text: "negative"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Resources = &api.Resources{ReserveMemoryBytes: 2, LimitMemoryBytes: 1} }), code: warden.CodeInvalid, text: "lower than"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Resources = &api.Resources{ReserveNanoCpus: math.MaxInt64} }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Resources = &api.Resources{LimitMemoryBytes: 512} }), code: warden.CodeInvalid, text: "512 bytes"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Image, s.Resources = "nginx", &api.Resources{LimitMemoryBytes: 6<<20 - 1} }), code: warden.CodeInvalid, text: "the lowest is 6 MiB"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Resources = &api.Resources{LimitNanoCpus: 10e6 - 1} }), code: warden.CodeInvalid, text: "the lowest is 0.01"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.Restart = 9 }), code: warden.CodeInvalid, text: "restart"},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.RestartDelayNs = -1 }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.RestartDelayNs = int64(warden.RestartPauseMax) + 1 }), code: warden.CodeInvalid},
		{method: "CreateService", req: task(func(s *api.TaskSpec) { s.StopGraceNs = int64(warden.StopGraceMax) + 1 }), code: warden.CodeInvalid},
		{method: "CreateService", req: secretRefs(&api.SecretReference{SecretName: "nothing"}), code: warden.CodeNotFound, text: "nothing"},
		{method: "CreateService", req: secretRefs(&api.SecretReference{SecretName: "db", Gid: 1 << 16}), code: warden.CodeInvalid, text: "gid 65536"},
		{method: "CreateService", req: secretRefs(&api.SecretReference{SecretName: "card"}), code: warden.CodeWrongZone, text: "create the service with a --zone that the secret may enter (pci)"},
		{method: "CreateService", req: secretRefs(&api.SecretReference{SecretName: "db", Version: 2}), code: warden.CodeNotFound, text: "no version 2"},
		{method: "CreateService", req: secretRefs(&api.SecretReference{SecretName: "db", Target: "../x"}), code: warden.CodeInvalid, text: "file name"},
		{method: "CreateService", req: secretRefs(&api.SecretReference{SecretName: "db", Target: "a\x1b"}), code: warden.CodeInvalid},
		{method: "CreateService", req: secretRefs(&api.SecretReference{SecretName: "db", Mode: 0o4755}), code: warden.CodeInvalid, text: "0777"},
		{method: "CreateService", req: secretRefs(&api.SecretReference{SecretName: "db"}, &api.SecretReference{SecretId: db.Id}), code: warden.CodeInvalid, text: "two secrets"},
		{method: "CreateService", req: secretRefs(slices.Repeat([]*api.SecretReference{{SecretName: "db"}}, 65)...),
			code: warden.CodeInvalid, text: "the limit is 64"},
		{method: "CreateService", req: secretRefs(bigRefs...), code: warden.CodeInvalid, text: "together"},
		{method: "CreateService", req: spec(func(s *api.ServiceSpec) { s.Update = &api.UpdatePolicy{Parallelism: warden.ReplicasMax + 1} }), code: warden.CodeTooLarge, text: "at once"},
		{method: "CreateService", req: spec(func(s *api.ServiceSpec) { s.Update = &api.UpdatePolicy{DelayNs: -1} }), code: warden.CodeInvalid, text: "delay"},
		{method: "CreateService", req: spec(func(s *api.ServiceSpec) { s.Update = &api.UpdatePolicy{DelayNs: int64(warden.UpdateDelayMax) + 1} }), code: warden.CodeInvalid, text: "24h"},

		{method: "CreateService", req: connected([]string{"nothing"}), code: warden.CodeNotFound, text: "network create"},
		{method: "CreateService", req: connected([]string{"back", "back"}), code: warden.CodeInvalid, text: "named twice"},
		{method: "CreateService", req: connected([]string{"cards"}), code: warden.CodeWrongZone, text: "not open to zone default"},
		{method: "CreateService", req: connected([]string{"vault"}, &api.PortConfig{Protocol: 1, Target: 80, Mode: 1}), code: warden.CodeInvalid, text: "internal"},
		{method: "CreateService", req: connected(nil, &api.PortConfig{Protocol: 1, Target: 80, Published: 70000, Mode: 1}), code: warden.CodeInvalid, text: "out of range"},
		{method: "CreateService", req: connected(nil, &api.PortConfig{Protocol: 1, Target: 80, Published: 80, Mode: 1, Zones: []string{"pcl"}}), code: warden.CodeNotFound, text: "pcl"},
		{method: "CreateService", req: connected(nil, make([]*api.PortConfig, warden.PortsMax+1)...), code: warden.CodeTooLarge, text: "creating service new: 2049 published ports; the limit is 2048"},

		{method: "UpdateService", req: &api.UpdateServiceRequest{Reference: "web", Version: 1}, code: warden.CodeInvalid, text: "spec is missing"},
		{method: "UpdateService", req: update("nobody", 1, func(*api.ServiceSpec) {}), code: warden.CodeNotFound},
		{method: "UpdateService", req: update("web", 2, func(*api.ServiceSpec) {}), code: warden.CodeConflict, text: "read it again"},
		{method: "UpdateService", req: update("web", 0, func(*api.ServiceSpec) {}), code: warden.CodeConflict},
		{method: "UpdateService", req: update("web", 1, func(s *api.ServiceSpec) { s.Name = "other" }), code: warden.CodeInvalid, text: "never changes"},
		{method: "UpdateService", req: update("web", 1, func(s *api.ServiceSpec) { s.Replicas = warden.ReplicasMax + 1 }), code: warden.CodeTooLarge},
		{method: "UpdateService", req: update("web", 1, func(s *api.ServiceSpec) { s.Task.Image = "" }), code: warden.CodeInvalid, text: "image"},
		{method: "UpdateService", req: update("web", 1, func(s *api.ServiceSpec) { s.Task.Zone = "pcl" }), code: warden.CodeNotFound, text: "zone create"},
		{method: "UpdateService", req: update("web", 1, func(s *api.ServiceSpec) { s.Task.Constraints = []string{"node.role"} }), code: warden.CodeInvalid},
		{method: "UpdateService", req: update("web", 1, func(s *api.ServiceSpec) { s.Task.Secrets[0].SecretName = "card" }), code: warden.CodeWrongZone, text: "update the service with a --zone that the secret may enter (pci)"},
		{method: "UpdateService", req: update("web", 1, func(s *api.ServiceSpec) { s.Task.Secrets[0].Version = 7 }), code: warden.CodeNotFound, text: "no version 7"},
		{method: "UpdateService", req: update("web", 1, func(s *api.ServiceSpec) { s.Update = &api.UpdatePolicy{DelayNs: -1} }), code: warden.CodeInvalid, text: "delay"},
		{method: "ScaleService", req: &api.ScaleServiceRequest{Reference: "web", Replicas: warden.ReplicasMax + 1}, code: warden.CodeTooLarge},
		{method: "ScaleService", req: &api.ScaleServiceRequest{Reference: "nobody"}, code: warden.CodeNotFound},
		{method: "RemoveService", req: ref("nobody"), code: warden.CodeNotFound},
		{method: "RollBackService", req: ref("nobody"), code: warden.CodeNotFound},
		{method: "RollBackService", req: ref("web"), code: warden.CodeNotFound, text: "no earlier version"},
		{method: "AcceptEmptyVolumes", req: ref("nobody"), code: warden.CodeNotFound},
		{method: "RebalanceService", req: ref("nobody"), code: warden.CodeNotFound},
		{method: "ApproveKey", req: &api.ApproveKeyRequest{Reference: "nobody"}, code: warden.CodeInvalid},
		{method: "ApproveNode", req: ref("nobody"), code: warden.CodeNotFound},

		{method: "CreateSecret", req: &api.CreateSecretRequest{Name: "new"}, code: warden.CodeInvalid, text: "empty"},
		{method: "CreateSecret", req: &api.CreateSecretRequest{Name: "new!", Data: []byte("x")}, code: warden.CodeInvalid},
		{method: "CreateSecret", req: &api.CreateSecretRequest{Name: "db", Data: []byte("x")}, code: warden.CodeExists, text: "another name"},
		{method: "CreateSecret", req: &api.CreateSecretRequest{Name: "new", Data: make([]byte, warden.SecretBytesMax+1)}, code: warden.CodeTooLarge},
		{method: "CreateSecret", req: &api.CreateSecretRequest{Name: "new", Data: []byte("x"), Zones: []string{"pcl"}}, code: warden.CodeNotFound, text: "zone create"},
		{method: "CreateSecret", req: &api.CreateSecretRequest{Name: "new", Data: []byte("x"), Zones: many(257, "z%d")}, code: warden.CodeTooLarge},
		{method: "CreateSecret", req: &api.CreateSecretRequest{Name: "new", Data: []byte("x"), Labels: labels(65)}, code: warden.CodeTooLarge},
		{method: "RotateSecret", req: &api.RotateSecretRequest{Reference: "nobody", Data: []byte("x")}, code: warden.CodeNotFound},
		{method: "RotateSecret", req: &api.RotateSecretRequest{Reference: "db"}, code: warden.CodeInvalid, text: "empty"},
		{method: "RotateSecret", req: &api.RotateSecretRequest{Reference: "db", Data: make([]byte, warden.SecretBytesMax+1)}, code: warden.CodeTooLarge, text: "512000"},
		{method: "RemoveSecret", req: ref("db@1"), code: warden.CodeInUse, text: "current"},
		{method: "RemoveSecret", req: ref("db@2"), code: warden.CodeNotFound, text: "no version 2"},
		{method: "RemoveSecret", req: ref("nobody@1"), code: warden.CodeNotFound, text: "nobody"},
		{method: "RemoveSecret", req: ref("db@0"), code: warden.CodeInvalid, text: "NAME@VERSION"},
		{method: "RemoveSecret", req: ref("db@01"), code: warden.CodeInvalid},
		{method: "RemoveSecret", req: ref("db@"), code: warden.CodeInvalid},
		{method: "RemoveSecret", req: ref("db@1@2"), code: warden.CodeInvalid},
		{method: "RemoveSecret", req: ref("db"), code: warden.CodeInUse, text: "service web"},
		{method: "RemoveSecret", req: ref("nobody"), code: warden.CodeNotFound},

		{method: "CreateConfig", req: &api.CreateSecretRequest{Name: "new"}, code: warden.CodeInvalid, text: "empty"},
		{method: "CreateConfig", req: &api.CreateSecretRequest{Name: "new", Data: make([]byte, warden.ConfigBytesMax+1)}, code: warden.CodeTooLarge, text: "1024000"},
		{method: "UpdateSecret", req: &api.UpdateSecretRequest{Reference: "nobody"}, code: warden.CodeNotFound},
		{method: "UpdateSecret", req: &api.UpdateSecretRequest{Reference: "db", Data: make([]byte, warden.SecretBytesMax+1)}, code: warden.CodeTooLarge},
		{method: "UpdateSecret", req: &api.UpdateSecretRequest{Reference: "db", Labels: map[string]string{"": "b"}}, code: warden.CodeInvalid},
		{method: "UpdateConfig", req: &api.UpdateSecretRequest{Reference: "db"}, code: warden.CodeNotFound, text: "no config"},
		{method: "RotateConfig", req: &api.RotateSecretRequest{Reference: "db", Data: []byte("x")}, code: warden.CodeNotFound, text: "no config"},
		{method: "CreateVolume", req: &api.CreateVolumeRequest{Name: "a/b", Node: "up"}, code: warden.CodeInvalid, text: "a/b"},
		{method: "CreateVolume", req: &api.CreateVolumeRequest{Name: "data", Node: "nobody"}, code: warden.CodeNotFound, text: "nobody"},
		{method: "RemoveVolume", req: &api.RemoveVolumeRequest{Reference: "data"}, code: warden.CodeNotFound, text: "no volume"},
		{method: "RemoveTask", req: &api.ReferenceRequest{Reference: "nothing"}, code: warden.CodeNotFound, text: "no task"},
		{method: "SignalTask", req: &api.SignalRequest{Reference: "task"}, code: warden.CodeInvalid, text: "names no signal"},
		{method: "SignalTask", req: &api.SignalRequest{Reference: "task", Signal: "65"}, code: warden.CodeInvalid, text: `no signal "65"`},
		{method: "SignalTask", req: &api.SignalRequest{Reference: "task", Stop: true, GraceNs: int64(warden.StopGraceMax) + 1}, code: warden.CodeInvalid, text: "the limit is 10m"},
		{method: "Images", req: &api.NodeImagesRequest{Reference: "nobody"}, code: warden.CodeNotFound, text: "nobody"},
		{method: "RotateIdentity", req: &api.RotateIdentityRequest{OverlapNs: new(int64(warden.IdentityOverlapMax) + 1)}, code: warden.CodeInvalid, text: "90 days"},
		{method: "RotateIdentity", req: &api.RotateIdentityRequest{OverlapNs: new(int64(1)), Compromised: true}, code: warden.CodeInvalid, text: "without an overlap"},
		{method: "PushCharter", req: &api.PushCharterRequest{Zone: "a/b"}, code: warden.CodeInvalid, text: "a/b"},
		{method: "ReadCharter", req: &api.ReadCharterRequest{Zone: "default"}, code: warden.CodeNotFound, text: "no guarded zone"},
		{method: "IssueIdentity", req: &api.IssueIdentityRequest{Name: "a/b"}, code: warden.CodeInvalid, text: "a/b"},
		{method: "UpdateCluster", req: &api.UpdateClusterRequest{TrustDomain: "Example.org"}, code: warden.CodeInvalid, text: "lower case"},
		{method: "UpdateCluster", req: &api.UpdateClusterRequest{IdentityTtlNs: int64(warden.IdentityTTLMin) - 1}, code: warden.CodeInvalid, text: "SVID lifetime"},
		{method: "UpdateCluster", req: &api.UpdateClusterRequest{IdentityTtlNs: int64(warden.IdentityTTLMax) + 1}, code: warden.CodeInvalid, text: "SVID lifetime"},
		{method: "AddBackupRecipient", req: &api.AddBackupRecipientRequest{Key: "age1typo"}, code: warden.CodeInvalid, text: "mistyped"},
		{method: "RemoveBackupRecipient", req: ref("safe"), code: warden.CodeNotFound, text: "no recipient"},
		{method: "LogIn", req: &api.LogInRequest{Registry: "registry.example", Data: []byte("x")}, code: warden.CodeInvalid, text: "a user has a name"},
		{method: "LogIn", req: &api.LogInRequest{Registry: "registry.example", User: "ci"}, code: warden.CodeInvalid, text: "the password is empty"},
		{method: "RemoveConfig", req: ref("db"), code: warden.CodeNotFound, text: "no config"},
		{method: "RemoveConfig", req: ref("db@1"), code: warden.CodeNotFound, text: "no config"},
		{method: "UpdateService", req: update("web", 1, func(s *api.ServiceSpec) { s.Task.Configs = []*api.SecretReference{{SecretName: "db"}} }), code: warden.CodeNotFound, text: "no config"},
	}
	methods := map[string]bool{}
	before := w.contents(t)
	for _, r := range rows {
		methods[r.method] = true
		w.cluster.stays = r.stays
		_, err := call(t.Context(), w.Server, r.method, r.req)
		text := fmt.Sprint(r.req)
		what := r.method + "(" + text[:min(len(text), 120)] + ")"
		wantError(t, what, err, r.code, r.text)
		w.wantUnchanged(t, what, before)
	}
	for _, m := range api.Control_ServiceDesc.Methods {
		if !slices.Contains([]string{"Status", "IdentityStatus", "RotateDEK", "ResetTime", "Resume", "RotateTunnelKeys",
			"ResolveImage", "WhoAmI", "CheckAudit", "ReportRefusal"}, m.MethodName) && !methods[m.MethodName] {
			t.Errorf("no refusal of %s is in the table", m.MethodName)
		}
	}
}

// untouched is a stream on which nothing may be sent.
type untouched struct {
	grpc.ServerStream
	ctx context.Context
}

func (s untouched) Context() context.Context { return s.ctx }
func (untouched) RecvMsg(any) error          { return nil }

// No call can skip authorisation: requests enter only through As and Run, and only one function
// creates a Call.
func TestOnlyDecidedCalls(t *testing.T) {
	var exported []string
	for m := range reflect.TypeFor[*control.Server]().Methods() {
		exported = append(exported, m.Name)
	}
	if !slices.Equal(exported, []string{"As", "ExpireHolds", "Note", "NoteRefusal", "Renew", "Run", "SendNotes"}) {
		t.Errorf("a Server has the methods %v, want As and Run, which decide on each call, those that only write audit notes, "+
			"and Renew and ExpireHolds, which take no request", exported)
	}
	var makers []string
	for _, name := range sources(t) {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			ast.Inspect(d, func(n ast.Node) bool {
				var made ast.Expr
				switch n := n.(type) {
				case *ast.CompositeLit:
					made = n.Type
				case *ast.CallExpr:
					if f, ok := n.Fun.(*ast.Ident); ok && f.Name == "new" {
						made = n.Args[0]
					}
				}
				if qualified, ok := made.(*ast.SelectorExpr); ok {
					made = qualified.Sel
				}
				if id, ok := made.(*ast.Ident); ok && id.Name == "Call" {
					makers = append(makers, d.(*ast.FuncDecl).Name.Name)
				}
				return true
			})
		}
	}
	if !slices.Equal(makers, []string{"decide"}) {
		t.Errorf("a call is made by %v, want decide alone", makers)
	}
}

// Every method and stream is refused if the call has no actor, or an actor that the policy does not
// know.
func TestDenied(t *testing.T) {
	w := newWorld(t)
	for _, c := range []struct {
		name  string
		actor *api.Actor
	}{{"nobody", nil}, {"node", &api.Actor{Kind: "node", Name: w.self}}, {"operator", &api.Actor{Kind: "operator", Name: "eve"}}, {"bad uid", &api.Actor{Kind: "uid", Name: "root"}}} {
		as := w.As(c.actor)
		for _, m := range api.Control_ServiceDesc.Methods {
			_, err := m.Handler(as, t.Context(), func(any) error { return nil }, nil)
			wantError(t, c.name+" calls "+m.MethodName, api.FromError(err), warden.CodeDenied)
			_, err = w.Run(t.Context(), service+m.MethodName, nil, c.actor, "r")
			want := warden.CodeDenied
			if m.MethodName == "Status" { // It is never forwarded.
				want = warden.CodeUnsupported
			}
			wantError(t, c.name+" runs "+m.MethodName, err, want)
		}
		for _, m := range api.Control_ServiceDesc.Streams {
			err := m.Handler(as, untouched{ctx: t.Context()})
			wantError(t, c.name+" streams "+m.StreamName, api.FromError(err), warden.CodeDenied)
		}
	}
	if w.store.View().Index() > 1 {
		t.Error("a denied call reached the log")
	}
	if !strings.Contains(w.log.String(), "denied a call") {
		t.Error("denials are not logged")
	}
}

// Run refuses a method that cannot be forwarded, a malformed request or request ID, and a call on a
// follower. It wipes a request that held a secret.
func TestRunRefuses(t *testing.T) {
	w := newWorld(t)
	root := &api.Actor{Kind: "uid", Name: "0"}
	for _, c := range []struct {
		name, method, request, id string
		code                      warden.Code
	}{
		{"an unknown method", service + "Explode", "", "r", warden.CodeUnsupported},
		{"another service", "/warden.v1.Local/Unlock", "", "r", warden.CodeUnsupported},
		{"no service", "List", "", "r", warden.CodeUnsupported},
		{"Status", service + "Status", "", "r", warden.CodeUnsupported},
		{"a stream", service + "Logs", "", "r", warden.CodeUnsupported},
		{"garbage", service + "CreateZone", "\xff\xff", "r", warden.CodeInvalid},
		{"no request ID", service + "CreateZone", "", "", warden.CodeInvalid},
		{"a request ID of an attempt", service + "CreateZone", "", "r#1", warden.CodeInvalid},
		{"a long request ID", service + "CreateZone", "", strings.Repeat("r", 61), warden.CodeInvalid},
	} {
		_, err := w.Run(t.Context(), c.method, []byte(c.request), root, c.id)
		wantError(t, "Run of "+c.name, err, c.code)
	}
	follows := follower(t, nil)
	_, err := follows.Run(t.Context(), service+"List", nil, root, "r")
	wantError(t, "Run where another leads", err, warden.CodeNotLeader)
	raw, err := proto.Marshal(&api.CreateSecretRequest{Name: "s", Data: []byte("planted-value")})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Run(t.Context(), service+"CreateSecret", raw, root, "r"); err != nil {
		t.Error(err)
	}
	if slices.ContainsFunc(raw, func(b byte) bool { return b != 0 }) {
		t.Error("Run left the value in the request")
	}
}

// A follower retries a forwarded call with the same request ID and caller, until the leader answers
// or the caller leaves. A local read needs no leader.
func TestForwards(t *testing.T) {
	w := newWorld(t)
	var got []*api.ForwardRequest
	failures := []warden.Code{warden.CodeNoLeader, warden.CodeNotLeader, warden.CodeUnavailable, warden.CodeTimeout}
	s := follower(t, func(ctx context.Context, f *api.ForwardRequest) (*api.ForwardReply, error) {
		got = append(got, proto.Clone(f).(*api.ForwardRequest))
		if len(got) <= len(failures) {
			return nil, warden.Errorf(failures[len(got)-1], "forwarding", "not now")
		}
		return w.runOn(ctx, f)
	})
	reply := do[*api.ChangeReply](t, s, "CreateZone", &api.CreateZoneRequest{Name: "edge"})
	if w.store.View().Zone("edge").GetId() != reply.Id || len(got) != 5 {
		t.Fatalf("CreateZone by way of another manager = %v after %d attempts", reply, len(got))
	}
	for _, f := range got {
		if f.RequestId != got[0].RequestId || !proto.Equal(f.Caller, root) || f.Method != service+"CreateZone" {
			t.Errorf("forwarded %v, want the same request ID and the caller each time", f)
		}
	}
	_, err := call(t.Context(), s, "CreateZone", &api.CreateZoneRequest{Name: "edge"})
	wantError(t, "a refusal by way of another manager", err, warden.CodeExists, "another name")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	attempts := 0
	s = follower(t, func(context.Context, *api.ForwardRequest) (*api.ForwardReply, error) {
		if attempts++; attempts == 3 {
			cancel() // the caller waits no longer
		}
		return nil, warden.Errorf(warden.CodeNoLeader, "forwarding", "not now")
	})
	_, err = call(ctx, s, "List", &api.ListRequest{Kind: api.Kind_KIND_ZONE})
	wantError(t, "List without a leader", err, warden.CodeNoLeader)
	if attempts != 3 {
		t.Errorf("%d attempts, want one after the other until the caller is gone", attempts)
	}
	if _, err := call(t.Context(), s, "List", &api.ListRequest{Kind: api.Kind_KIND_ZONE, Local: true}); err != nil {
		t.Errorf("List with local = %v", err)
	}
}
