package ui

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/dockerview"
)

// TestPretty prints each kind of object as `inspect --pretty` does, once with all fields set and
// once with as few as possible.
func TestPretty(t *testing.T) {
	policy := &api.UpdatePolicy{Parallelism: 2, DelayNs: int64(10 * time.Second), MonitorNs: int64(time.Minute), MaxFailureRatio: 0.25,
		FailureAction: api.FailureAction_FAILURE_ACTION_CONTINUE,
		Order:         api.UpdateOrder_UPDATE_ORDER_START_FIRST}
	ports := []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Target: 8080, Published: 80, Mode: api.PublishMode_PUBLISH_INGRESS},
		{Protocol: api.Protocol_PROTOCOL_UDP, Target: 53, Published: 53, Mode: api.PublishMode_PUBLISH_HOST, Zones: []string{"pci"}}}
	full := &api.Service{Id: strings.Repeat("s", 25), Meta: clitest.Meta(clitest.Before(time.Hour)), Ports: ports,
		UpdateStatus: &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED, StartedNs: clitest.Before(time.Minute),
			EndedNs: clitest.Before(time.Second), Message: "task web.1 failed: \x1b[31mno\nState: completed"},
		Spec: &api.ServiceSpec{Name: "web", Labels: map[string]string{"tier": "front", "a": "1\nName: other"}, Replicas: 3, Update: policy,
			Rollback: policy, Ports: ports,
			Placement: &api.Placement{Spreads: []string{"node.labels.rack", "node.labels.row"}, ReplicasMaxPerNode: 2,
				Affinities: []string{"service==db"}, AntiAffinities: []string{"service==batch"},
				Strategy: api.PlacementStrategy_PLACEMENT_STRATEGY_BINPACK},
			Task: &api.TaskSpec{Image: "127.0.0.1:5999/web:1", Command: []string{"serve", "--all"}, Env: []string{"A=B", "C=D"}, Zone: "pci",
				Constraints: []string{"node.role==worker", "node.labels.disk==ssd"},
				Secrets:     []*api.SecretReference{{SecretName: "key", Target: "tls.key", Version: 2}, {SecretName: "db", Target: "password"}},
				Configs:     []*api.SecretReference{{SecretName: "app.conf", Target: "/etc/app.conf"}},
				Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data"},
					{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv", Target: "/srv", ReadOnly: true}},
				Resources: &api.Resources{ReserveNanoCpus: 5e8, ReserveMemoryBytes: 512 << 20, LimitNanoCpus: 2e9, LimitMemoryBytes: 3 << 29,
					LimitPids: 100, Generic: map[string]int64{"gpu": 2}},
				Network:   &api.TaskNetwork{Networks: []*api.NetworkAttachment{{NetworkName: "front"}, {NetworkName: "back"}}},
				Container: &api.Container{Entrypoint: []string{"/bin/web"}, Workdir: "/srv", User: "www"}}}}
	least := &api.Service{Id: strings.Repeat("t", 25),
		Spec: &api.ServiceSpec{Name: "idle", Task: &api.TaskSpec{Image: "host", Zone: "default"}}}

	nodes, states := clitest.Nodes()
	nodes[1].Description.GenericResources = map[string]int64{"gpu": 4, "fpga": 1}
	nodes[1].Description.Abilities = []*api.Ability{{Kind: "host", Executor: "process"},
		{Kind: "image", Executor: "process", Trouble: "the file system cannot map ids"}}

	uses := []*api.SecretUse{{Version: 2, CreatedNs: clitest.Before(time.Hour), Services: []string{"api", "web"}, Tasks: 3},
		{Version: 3, CreatedNs: clitest.Before(time.Minute), Current: true}}
	login := &api.Secret{Id: strings.Repeat("q", 25), Meta: clitest.Meta(clitest.Before(time.Hour)), Name: "db",
		Labels: map[string]string{"team": "web"}, Zones: []string{"default", "pci"}, CurrentVersion: 3,
		Login: &api.RegistryLogin{Registry: "127.0.0.1:5999", User: "robot"}}
	secret := &api.Secret{Id: strings.Repeat("r", 25), Meta: clitest.Meta(clitest.Before(time.Hour)), Name: "key", CurrentVersion: 1}

	for name, kind := range map[string]struct {
		facts   []Fact
		objects []dockerview.Object
	}{
		"service": {ServiceFacts, []dockerview.Object{dockerview.Service(full, &api.Rollout{Total: 3, Updated: 1, Running: 2}),
			dockerview.Service(least, &api.Rollout{})}},
		"node":   {NodeFacts, []dockerview.Object{dockerview.Node(nodes[1], states[0], nil), dockerview.Node(nodes[0], states[1], nil)}},
		"secret": {SecretFacts, []dockerview.Object{dockerview.Secret(login, uses), dockerview.Secret(secret, nil)}},
	} {
		var out bytes.Buffer
		if err := WriteObjects(&out, kind.objects, PrettyFormat, kind.facts...); err != nil {
			t.Errorf("%s: writeObjects(pretty) = %v", name, err)
		}
		clitest.Golden(t, "pretty-"+name+".txt", out.Bytes())
	}
	clitest.Golden(t, "pretty-config.txt", []byte(PrettyConfig(login,
		&api.SecretVersion{Version: 2, Meta: clitest.Meta(clitest.Before(time.Minute)), Data: []byte("port=80\n\x1b[31mred\n")})))
}
