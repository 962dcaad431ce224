package dockerview_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
	"warden/dockerview"
	"warden/internal/state/fieldrule"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// TestInspectShowsNothingSecret (I10): whatever a record holds, its bytes fields (keys, sealed
// values, certificates) do not appear, but for the hashes of public keys; every other field does,
// so that a new one is not forgotten, unless its rule is "uninspected".
func TestInspectShowsNothingSecret(t *testing.T) {
	for name, c := range map[string]struct {
		message proto.Message
		view    func(proto.Message) dockerview.Object
	}{
		"node": {&api.Node{}, func(m proto.Message) dockerview.Object { return dockerview.Node(m.(*api.Node), &api.NodeState{}, nil) }},
		"address block": {&api.AddressBlock{}, func(m proto.Message) dockerview.Object {
			return dockerview.Node(&api.Node{Network: &api.NodeNetwork{}}, nil, []*api.AddressBlock{m.(*api.AddressBlock)})
		}},
		"network": {&api.Network{}, func(m proto.Message) dockerview.Object { return dockerview.Network(m.(*api.Network), nil, nil, nil) }},
		"network member": {&api.NetworkMember{}, func(m proto.Message) dockerview.Object {
			return dockerview.Network(nil, &api.NetworkUse{Services: []*api.NetworkMember{m.(*api.NetworkMember)}}, nil, nil)
		}},
		"zone": {&api.Zone{}, func(m proto.Message) dockerview.Object { return dockerview.Zone(m.(*api.Zone)) }},
		"secret use": {&api.SecretUse{}, func(m proto.Message) dockerview.Object {
			return dockerview.Secret(&api.Secret{Id: m.(*api.SecretUse).GetSecretId()}, []*api.SecretUse{m.(*api.SecretUse)})
		}},
		"secret":  {&api.Secret{}, func(m proto.Message) dockerview.Object { return dockerview.Secret(m.(*api.Secret), nil) }},
		"service": {&api.Service{}, func(m proto.Message) dockerview.Object { return dockerview.Service(m.(*api.Service), &api.Rollout{}) }},
		"task":    {&api.Task{}, func(m proto.Message) dockerview.Object { return dockerview.Task(m.(*api.Task)) }},
	} {
		marks := map[string]string{}
		fill(c.message.ProtoReflect(), "", marks)
		// the versions that tasks had are shown in their place
		delete(marks, "previous.spec.task.secrets.version")
		// no task has it as a file
		for _, field := range []string{"target", "uid", "gid", "mode", "signal", "env"} {
			delete(marks, "login."+field)
			delete(marks, "next_image.login."+field)
		}
		// its prefix alone is of use to anybody
		if name == "address block" {
			marks = map[string]string{"prefix": marks["prefix"]}
		}
		out, err := dockerview.JSON(c.view(c.message))
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out, "CANARY") {
			t.Errorf("inspect of a %s shows bytes:\n%s", name, out)
		}
		for field, mark := range marks {
			if !strings.Contains(out, mark) {
				t.Errorf("inspect of a %s does not show %s", name, field)
			}
		}
	}
}

func TestPortsText(t *testing.T) {
	tcp, udp, host := api.Protocol_PROTOCOL_TCP, api.Protocol_PROTOCOL_UDP, api.PublishMode_PUBLISH_HOST
	for _, c := range []struct {
		ports []*api.PortConfig
		want  string
	}{
		{nil, ""},
		{[]*api.PortConfig{{Protocol: tcp, Target: 8080, Published: 80}}, "*:80->8080/tcp"},
		{[]*api.PortConfig{{Protocol: udp, Target: 53, Published: 53}, {Protocol: tcp, Target: 53, Published: 53}}, "*:53->53/tcp, *:53->53/udp"},
		{[]*api.PortConfig{{Protocol: tcp, Target: 92, Published: 82}, {Protocol: tcp, Target: 90, Published: 80}, {Protocol: tcp, Target: 91, Published: 81}, {Protocol: tcp, Target: 1, Published: 83}}, "*:80-82->90-92/tcp, *:83->1/tcp"},
		{[]*api.PortConfig{{Protocol: tcp, Target: 80}, {Protocol: tcp, Target: 81}}, "80/tcp, 81/tcp"},
		{[]*api.PortConfig{{Protocol: tcp, Target: 80, Published: 90}, {Protocol: tcp, Target: 80, Published: 91}, {Protocol: tcp, Target: 80, Published: 92}}, "*:90-92->80/tcp"},
		{[]*api.PortConfig{{Protocol: tcp, Target: 80, Published: 80, Mode: host}}, "host:80->80/tcp"},
	} {
		if got := dockerview.PortsText(c.ports); got != c.want {
			t.Errorf("PortsText(%v) = %q, want %q", c.ports, got, c.want)
		}
	}
}

// fill sets every field of a message to a mark of its own, and returns the marks of those that can
// be found in text.
func fill(m protoreflect.Message, path string, marks map[string]string) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		at, n := path+string(f.Name()), 1000+len(marks)
		marks := marks
		if fieldrule.Is(f, fieldrule.Uninspected) {
			marks = map[string]string{}
		}
		switch {
		case f.IsMap() && f.MapValue().Kind() == protoreflect.Int64Kind:
			m.Mutable(f).Map().Set(protoreflect.ValueOf(fmt.Sprintf("key%d", n)).MapKey(), protoreflect.ValueOf(int64(1)))
			marks[at] = fmt.Sprintf("key%d", n)
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOf(fmt.Sprintf("key%d", n)).MapKey(), protoreflect.ValueOf("v"))
			marks[at] = fmt.Sprintf("key%d", n)
		case f.IsList() && f.Message() != nil:
			fill(m.Mutable(f).List().AppendMutable().Message(), at+".", marks)
		case f.IsList() && f.Kind() == protoreflect.Uint64Kind:
			m.Mutable(f).List().Append(protoreflect.ValueOf(uint64(n)))
			marks[at] = fmt.Sprint(n)
		case f.IsList() && f.Kind() == protoreflect.Uint32Kind:
			m.Mutable(f).List().Append(protoreflect.ValueOf(uint32(n)))
			marks[at] = fmt.Sprint(n)
		case f.IsList():
			m.Mutable(f).List().Append(protoreflect.ValueOf(fmt.Sprintf("text%d", n)))
			marks[at] = fmt.Sprintf("text%d", n)
		case f.Message() != nil:
			fill(m.Mutable(f).Message(), at+".", marks)
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOf(fmt.Sprintf("text%d", n)))
			marks[at] = fmt.Sprintf("text%d", n)
		case f.Kind() == protoreflect.EnumKind && f.Enum().Name() == "ServiceMode":
			// which shows all numbers
			m.Set(f, protoreflect.ValueOfEnum(protoreflect.EnumNumber(api.ServiceMode_SERVICE_MODE_REPLICATED_JOB)))
		case f.Kind() == protoreflect.EnumKind:
			// a manager; enums are shown as words, which the golden files check
			m.Set(f, protoreflect.ValueOfEnum(2))
		case f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOf([]byte("CANARY"+at)))
		case strings.HasSuffix(at, "_ns") && strings.Contains(at, "grace"), strings.HasSuffix(at, "_ns") && strings.Contains(at, "delay"),
			strings.HasSuffix(at, "_ns") && strings.Contains(at, "health."), strings.HasSuffix(at, "monitor_ns"), strings.HasSuffix(at, "window_ns"), strings.HasSuffix(at, "limit_ns"),
			strings.HasSuffix(at, "every_ns"), strings.HasSuffix(at, "timeout_ns"), strings.HasSuffix(at, "lease_ns"):
			m.Set(f, protoreflect.ValueOf(int64(n)*int64(time.Second)))
			marks[at] = time.Duration(int64(n) * int64(time.Second)).String()
		case strings.HasSuffix(at, "_ns"):
			m.Set(f, protoreflect.ValueOf(int64(n)*int64(time.Hour)))
			marks[at] = dockerview.Stamp(int64(n) * int64(time.Hour))
		case f.Kind() == protoreflect.Int64Kind:
			m.Set(f, protoreflect.ValueOf(int64(n)))
			marks[at] = fmt.Sprint(n)
		case f.Kind() == protoreflect.Uint64Kind:
			m.Set(f, protoreflect.ValueOf(uint64(n)))
			marks[at] = fmt.Sprint(n)
		case f.Kind() == protoreflect.Uint32Kind:
			m.Set(f, protoreflect.ValueOf(uint32(n)))
			marks[at] = fmt.Sprint(n)
		case f.Kind() == protoreflect.Int32Kind:
			m.Set(f, protoreflect.ValueOf(int32(n)))
			marks[at] = fmt.Sprint(n)
		}
	}
}

func TestAnUpdateUnderWayHasNoEnd(t *testing.T) {
	s := &api.Service{UpdateStatus: &api.UpdateStatus{State: api.UpdateState_UPDATE_COMPLETED, EndedNs: 1e9}}
	for want, r := range map[string]*api.Rollout{"updating ": {Done: 1, Total: 2}, "completed 1970-01-01T00:00:01Z": {Done: 2, Total: 2}} {
		shown := dockerview.Service(s, r).Plain()["UpdateStatus"].(map[string]any)
		if got := fmt.Sprint(shown["State"], " ", shown["CompletedAt"]); got != want {
			t.Errorf("Service(%v) shows %q, want %q", r, got, want)
		}
	}
}

func TestUpdateState(t *testing.T) {
	status := func(state api.UpdateState) *api.UpdateStatus { return &api.UpdateStatus{State: state} }
	for _, c := range []struct {
		status *api.UpdateStatus
		done   uint64 // of one task
		want   string
	}{
		{nil, 0, "updating"},
		{nil, 1, "completed"},
		{status(api.UpdateState_UPDATE_UPDATING), 1, "updating"},
		{status(api.UpdateState_UPDATE_COMPLETED), 0, "updating"},
		{status(api.UpdateState_UPDATE_PAUSED), 0, "paused"},
		{status(api.UpdateState_UPDATE_ROLLING_BACK), 0, "rollback_started"},
		{status(api.UpdateState_UPDATE_ROLLED_BACK), 1, "rollback_completed"},
	} {
		if got := dockerview.UpdateState(&api.Service{UpdateStatus: c.status}, &api.Rollout{Total: 1, Done: c.done}); got != c.want {
			t.Errorf("UpdateState({%v}, %d of 1 done) = %q, want %q", c.status, c.done, got, c.want)
		}
	}
}

func TestNodeSaysWhetherItsKeyIsSealed(t *testing.T) {
	for _, c := range []struct {
		seal *api.KeySeal
		want string
	}{{nil, ""}, {&api.KeySeal{}, "not sealed to a TPM"}, {&api.KeySeal{Sealed: true}, "sealed (tpm)"}} {
		manager := &api.Node{Role: api.Role_ROLE_MANAGER, DesiredRole: api.Role_ROLE_MANAGER, Description: &api.NodeDescription{Seal: c.seal}}
		out, err := dockerview.JSON(dockerview.Node(manager, nil, nil))
		if err != nil || !strings.Contains(strings.ReplaceAll(out, `": `, `":`), `"Key":"`+c.want+`"`) {
			t.Errorf("Node(a manager with the seal %v) = %s, %v, want the key %q", c.seal, out, err, c.want)
		}
	}
}
