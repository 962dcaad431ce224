package control_test

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/policy"
)

// TestOtherZonesChangeNoAnswer holds the law of docs/reference/roles.md. Two clusters agree in what
// alice may see. They differ in the other zones, in what happens there, and in the values that
// alice may not read. Alice makes every call of Control in both, and watches the events meanwhile.
// Each run draws what kind of caller she is.
func TestOtherZonesChangeNoAnswer(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		s := sightScenarios.Draw(rt, "scenario")
		one, other := s.play(t, 0), s.play(t, 1)
		for i := range one {
			if one[i].text != other[i].text {
				rt.Fatalf("for %s with the grants %s, call %d, %s(%v), has two answers:\n%s\n--- and ---\n%s",
					s.caller, api.GrantsText(s.grants), i, s.steps[i].method, s.steps[i].request, one[i].text, other[i].text)
			}
		}
	})
}

// The law says little about a call that always fails. A new call joins the law by itself, and this
// test fails until the drawn requests make the call succeed.
func TestTheLawReachesEveryCall(t *testing.T) {
	t.Parallel()
	missing := slices.DeleteFunc(controlMethods(), func(method string) bool {
		// The drawn clusters have no orchestrator, so a restore or a move waits for tasks that
		// never stop. They have no guarded zone either. TestReadingACharterNeedsAGrantAndIsAudited
		// covers ReadCharter and VerifyZone.
		return method == "RestoreVolume" || method == "MoveVolumes" || method == "ReadCharter" || method == "VerifyZone" ||
			policy.Permit("alice", []*api.Grant{{Role: policy.Maintainer, Zones: []string{"a"}}}, service+method, "") != nil
	})
	for seed := 0; len(missing) > 0; seed++ {
		if seed == 500 {
			t.Fatalf("no drawn request made %v succeed: teach drawField the fields of the request", missing)
		}
		s := sightScenarios.Example(seed)
		s.caller = invitedCaller // A login cannot renew or export keys.
		for i, a := range s.play(t, 0) {
			missing = slices.DeleteFunc(missing, func(method string) bool { return a.ok && method == s.steps[i].method })
		}
	}
}

func controlMethods() (names []string) {
	methods := api.File_control_proto.Services().ByName("Control").Methods()
	for i := range methods.Len() {
		names = append(names, string(methods.Get(i).Name()))
	}
	return names
}

// The kinds of callers.
const (
	invitedCaller = "an invited operator"
	endingCaller  = "an operator whose grants end"
	personCaller  = "a person's login"
	jobCaller     = "a job's login"
)

// sightScenario holds two clusters and the calls to make in them.
type sightScenario struct {
	caller  string
	grants  []*api.Grant
	tenants [2][]tenant
	steps   []sightStep
}

type sightStep struct {
	method  string
	request proto.Message
	// elsewhere holds, for each cluster, the number of the change that root makes in zone x before
	// the call. The next two numbers after changesElsewhere stand for logins in zone x.
	elsewhere [2]int
}

// GoString keeps the log of rapid short.
func (s sightScenario) GoString() string { return fmt.Sprintf("%+v", s.tenants) }

const aliceBinding = "corp:groups=shop"

// changesElsewhere are what happens in zone x. They use up addresses, ports and raft indexes.
var changesElsewhere = []sightStep{
	{method: "ScaleService", request: &api.ScaleServiceRequest{Reference: "x-web", Replicas: 3}},
	{method: "RemoveService", request: &api.ReferenceRequest{Reference: "x-old"}},
	{method: "RotateSecret", request: &api.RotateSecretRequest{Reference: "x-key", Data: []byte("new")}},
	{method: "CreateNetwork", request: &api.CreateNetworkRequest{Name: "x-new", Zones: []string{"x"}}},
	{method: "CreateToken", request: &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER, Zone: "x"}},
	{method: "CreateToken", request: &api.CreateTokenRequest{Role: api.Role_ROLE_MANAGER, Zone: "a"}},
	{method: "InviteOperator", request: &api.InviteOperatorRequest{Name: "x-new", Grants: []*api.Grant{{Role: policy.Viewer, Zones: []string{"x"}}}}},
	{method: "RemoveOperator", request: &api.ReferenceRequest{Reference: "x-boss"}},
	{method: "UpdateOperator", request: &api.UpdateOperatorRequest{Reference: "x-boss", RemoveOidcBindings: []string{"corp:groups=x"}}},
	{method: "CreateOperator", request: &api.CreateOperatorRequest{Name: "x-team", Grants: typedGrants("deployer:x"),
		OidcBindings: []string{aliceBinding}}},
	{method: "RemoveNode", request: &api.RemoveNodeRequest{Reference: "x-one", Compromised: true}},
	{method: "CreateSecret", request: &api.CreateSecretRequest{Name: "x-zoneless", Data: []byte("new")}},
	{method: "CreateService", request: &api.CreateServiceRequest{Spec: inNetwork(tenant{}.spec("x-new", "x"), "shared")}},
}

// inNetwork puts the service into the network, and lets the cluster choose a port for it.
func inNetwork(spec *api.ServiceSpec, network string) *api.ServiceSpec {
	spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkName: network}}}
	spec.Ports = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80, Mode: api.PublishMode_PUBLISH_INGRESS}}
	return spec
}

// oneOf draws each choice equally often. The generators of rapid prefer the first ones.
func oneOf[T any](t *rapid.T, choices ...T) T {
	return choices[steadyHash(fmt.Sprint(rapid.Uint64().Draw(t, "choice"), rapid.Uint64().Draw(t, "salt")))[0]%byte(len(choices))]
}

var sightScenarios = rapid.Custom(func(t *rapid.T) (s sightScenario) {
	roles := map[string]string{"a": oneOf(t, policy.Maintainer, policy.Maintainer, policy.Deployer, policy.Viewer, policy.Drainer),
		"b": oneOf(t, policy.Viewer, policy.Observer, policy.Deployer, policy.Deployer)}
	if s.grants = typedGrants(roles["a"] + ":a " + roles["b"] + ":b"); roles["a"] == roles["b"] {
		s.grants = typedGrants(roles["a"] + ":a,b")
	}
	slices.SortFunc(s.grants, func(a, b *api.Grant) int { return strings.Compare(a.Role, b.Role) })
	s.caller = oneOf(t, invitedCaller, endingCaller, personCaller, jobCaller)
	draw := func(zone string) tenant {
		yes := func() bool { return oneOf(t, true, false) }
		quotas := oneOf(t, nil, nil, map[string]int64{"tasks": 3, "stored": 20 << 10}, map[string]int64{"addresses": 256, "ports": 0, "stored": 0})
		return tenant{zone, "sesame-" + zone, oneOf(t, 0, 1, 2, 2), yes(), yes(), yes(), yes(), zone < "x" && yes(), yes(), yes(),
			oneOf(t, true, false, false), quotas}
	}
	own := []tenant{draw("a"), draw("b")}
	for i := range s.tenants {
		all := append(slices.Clone(own), draw("x"))
		if oneOf(t, true, false) {
			all = append(all, draw("y"))
			all[3].Shares = false
		}
		for k, z := range all {
			if !policy.Holds(s.grants, policy.Read, z.Zone) {
				all[k].Value += fmt.Sprint(i)
			}
		}
		s.tenants[i] = all
	}
	reads := slices.Repeat([]string{"List", "List", "List", "List", "Browse", "Browse", "Logs", "Events"}, 4)
	for _, method := range rapid.Permutation(append(controlMethods(), reads...)).Draw(t, "methods") {
		step := sightStep{method: method, request: drawRequest(t, method)}
		for i := range step.elsewhere {
			step.elsewhere[i] = rapid.IntRange(-1, 200).Draw(t, "elsewhere")
		}
		s.steps = append(s.steps, step)
	}
	return s
})

// drawRequest fills in the request of any method, field by field.
func drawRequest(t *rapid.T, method string) proto.Message {
	input := api.File_control_proto.Services().ByName("Control").Methods().ByName(protoreflect.Name(method)).Input()
	if method == "Exec" {
		return &api.ExecInput{Of: &api.ExecInput_Start{Start: &api.ExecStart{Reference: drawReference(t, api.Kind_KIND_TASK), Command: []string{"env"}}}}
	}
	if method == "Copy" {
		return &api.ExecInput{Of: &api.ExecInput_Start{Start: copyOf(drawReference(t, api.Kind_KIND_TASK))}}
	}
	if method == "Attach" || method == "Top" {
		return &api.ExecInput{Of: &api.ExecInput_Start{Start: &api.ExecStart{Reference: drawReference(t, api.Kind_KIND_TASK), Stdin: oneOf(t, false, true)}}}
	}
	if method == "BackUpVolume" || method == "RestoreVolume" || method == "MoveVolumes" {
		r := &api.VolumeTransferRequest{References: []string{drawReference(t, api.Kind_KIND_VOLUME)}, Recipients: []string{someRecipient},
			Live: true, Node: oneOf(t, "", drawReference(t, api.Kind_KIND_NODE)), To: drawReference(t, api.Kind_KIND_NODE)}
		if method != "RestoreVolume" {
			return r
		}
		// Like `volume create`, a restore reveals that the node still has a volume of that name
		// from its former zone. The manual lists that exception.
		if r.References[0] == "sesame-x0" {
			r.References[0] = "fresh"
		}
		return &api.RestoreVolumeInput{Start: r}
	}
	if method == "CheckPlan" {
		return drawPlan(t)
	}
	typ, err := protoregistry.GlobalTypes.FindMessageByName(input.FullName())
	if err != nil {
		t.Fatal(err)
	}
	kind := api.Kind_KIND_SERVICE
	for k := range api.Kind(len(api.Kind_name)) {
		if strings.HasSuffix(strings.ToUpper(method), strings.TrimPrefix(k.String(), "KIND_")) && method != "DiagnoseNetwork" {
			kind = k
		}
	}
	switch method {
	case "Images":
		kind = api.Kind_KIND_NODE
	case "List":
		kind = api.Kind(oneOf(t, 1, 2, 2, 3, 4, 5, 6, 6, 7, 7, 8, 9, 10, 11, 12, 13, 14, 14, 15, 16, len(api.Kind_name)-1))
	case "Browse":
		kind = api.Kind(oneOf(t, 2, 6, 7, 7, 8, 11, 13, 15))
	}
	m := typ.New()
	for i := range input.Fields().Len() {
		f := input.Fields().Get(i)
		switch value := drawField(t, method, kind, f).(type) {
		case nil:
		case []string:
			for _, s := range value {
				m.Mutable(f).List().Append(protoreflect.ValueOfString(s))
			}
		case *api.Filter:
			m.Mutable(f).List().Append(protoreflect.ValueOfMessage(value.ProtoReflect()))
		case proto.Message:
			m.Set(f, protoreflect.ValueOfMessage(value.ProtoReflect()))
		default:
			m.Set(f, protoreflect.ValueOf(value))
		}
	}
	if r, ok := m.Interface().(*api.UpdateServiceRequest); ok {
		r.Spec.Name = r.Reference
	}
	if r, ok := m.Interface().(*api.BrowseRequest); ok && r.Reference != "" {
		r.Whole, r.Services, r.Nodes = true, nil, nil
	}
	return m.Interface()
}

func drawZone(t *rapid.T) string { return oneOf(t, "a", "a", "a", "a", "b", "x", "y", "") }

// drawField returns a value for the field of a request about records of the kind, or nil to leave
// the field out. New objects get names that no other zone uses, because taken names may show.
func drawField(t *rapid.T, method string, kind api.Kind, f protoreflect.FieldDescriptor) any {
	sometimes := func(value any) any { return oneOf(t, nil, value) }
	switch name := string(f.Name()); {
	case name == "kind":
		return protoreflect.EnumNumber(kind)
	case name == "reference" && (method == "ExplainPlacement" || method == "Browse"):
		return sometimes(drawReference(t, kind))
	case name == "reference":
		return drawReference(t, kind)
	case name == "references" && method == "Logs":
		return []string{drawReference(t, oneOf(t, kind, api.Kind_KIND_TASK))}
	case name == "references", name == "services":
		return sometimes([]string{drawReference(t, kind), drawReference(t, kind)}[:oneOf(t, 1, 1, 2)])
	case name == "nodes":
		return oneOf[any](t, nil, nil, []string{drawReference(t, api.Kind_KIND_NODE)})
	case name == "node":
		return sometimes(drawReference(t, api.Kind_KIND_NODE))
	case name == "filters":
		return oneOf[any](t, nil, nil, &api.Filter{Key: oneOf(t, append([]string{"name"}, api.FilterKeys(kind)...)...), Values: []string{drawReference(t, kind)}})
	case name == "zone" && method == "UpdateNode":
		return oneOf[any](t, nil, nil, drawZone(t))
	case name == "zone":
		return drawZone(t)
	case name == "zones":
		return []string{drawZone(t), drawZone(t)}[:oneOf(t, 0, 1, 1, 1, 2)]
	case name == "name", name == "user":
		return oneOf(t, "new", "data", "a-spare")
	case name == "registry":
		return oneOf(t, "a.test", "new.test")
	case name == "image":
		return drawZone(t) + ".test/web"
	case name == "spec":
		spec := tenant{Value: "typed"}.spec(oneOf(t, "new", "data", "a-web"), drawZone(t))
		if oneOf(t, true, false, false) {
			spec.Task.Secrets = []*api.SecretReference{{SecretName: drawReference(t, api.Kind_KIND_SECRET)}}
		}
		if oneOf(t, true, false) {
			inNetwork(spec, drawReference(t, api.Kind_KIND_NETWORK))
		}
		return map[bool]any{true: sometimes(spec), false: spec}[method == "ExplainPlacement"]
	case name == "role" && method == "CreateToken":
		return protoreflect.EnumNumber(oneOf(t, 1, 1, 2))
	case name == "version", name == "replicas":
		return uint64(oneOf(t, 1, 1, 2))
	case name == "method":
		return api.Control_UpdateService_FullMethodName
	case name == "code":
		return string(warden.CodeInvalid)
	case name == "destination" && method == "DiagnoseNetwork":
		return sometimes(oneOf(t, "10.1.2.3:5432", "10.1.2.3:22", "10.0.0.1:30000", "10.0.1.1:30000", "10.0.3.1:80"))
	case name == "signal":
		return "HUP"
	case name == "since_ns":
		return int64(1)
	case name == "next_hash":
		return steadyHash("next")
	case name == "hash":
		return steadyHash("exported")
	case name == "data":
		return []byte("value")
	case f.IsList() || f.IsMap():
	case f.Kind() == protoreflect.BoolKind:
		return oneOf(t, false, false, true)
	case f.Kind() == protoreflect.EnumKind:
		return oneOf[any](t, nil, nil, protoreflect.EnumNumber(oneOf(t, 1, 2)))
	}
	return nil
}

// drawReference names a record of any zone: by name, by ID, by a prefix that all IDs of the kind
// share, or in another spelling.
func drawReference(t *rapid.T, kind api.Kind) string {
	zone := oneOf(t, "a", "a", "b", "x", "x", "y")
	names := []string{zone + "-web", zone + "-web", zone + "-old"}
	switch kind {
	case api.Kind_KIND_NODE, api.Kind_KIND_TOMBSTONE, api.Kind_KIND_EXPOSURE, api.Kind_KIND_ADDRESS_BLOCK:
		kind, names = api.Kind_KIND_NODE, []string{zone + "-one", zone + "-one", zone + "-two", zone + "-gone", "twin", "manager"}
	case api.Kind_KIND_SECRET, api.Kind_KIND_SECRET_VERSION:
		kind, names = api.Kind_KIND_SECRET, []string{zone + "-key", zone + "-spare", "shared", "legacy"}
	case api.Kind_KIND_CONFIG, api.Kind_KIND_CONFIG_VERSION:
		kind, names = api.Kind_KIND_CONFIG, []string{zone + "-conf", zone + "-spare", "legacy"}
	case api.Kind_KIND_NETWORK:
		names = []string{zone + "-net", zone + "-spare", "shared"}
	case api.Kind_KIND_VOLUME:
		return oneOf(t, "data", zone+"-one/data", "twin/data", "sesame-x0")
	case api.Kind_KIND_TASK:
		names = []string{zone + "-task", zone + "-task", zone + "-failed", zone + "-past", "sesame-x0" + zone}
	case api.Kind_KIND_TOKEN:
		names = []string{zone + "-token"}
	case api.Kind_KIND_ZONE:
		names = []string{zone}
	case api.Kind_KIND_OPERATOR:
		names = []string{zone + "-boss", "alice"}
	}
	name := oneOf(t, names...)
	id := steadyID(kind, name)
	return oneOf(t, name, name, name, id, id, id, id[:warden.IDPrefixMin], id[:1], strings.ToUpper(name))
}

// sightAnswer is the reply or the error of a call, and the events that followed, as text.
type sightAnswer struct {
	text string
	ok   bool
}

// become makes alice the kind of caller, and returns her actor.
func (w tenancy) become(t *testing.T, caller string) *api.Actor {
	switch caller {
	case endingCaller:
		// Her own grants outlast the calls. She was also an admin until just now, and no leader has
		// removed that grant.
		grants := api.Clone(w.store.View().Operator(w.alice.Id)).Grants
		for _, g := range grants {
			g.EndsNs = time.Now().Add(time.Hour).UnixNano()
		}
		grants = append(grants, &api.Grant{Role: policy.Admin, EndsNs: time.Now().Add(time.Millisecond).UnixNano()})
		w.must(t, root, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "alice", Grants: grants})
		time.Sleep(time.Millisecond)
	case personCaller, jobCaller:
		w.must(t, root, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "alice", AddOidcBindings: []string{aliceBinding}})
		return w.logIn(t, "alice", "alice's token", caller == personCaller)
	}
	return w.alice
}

// play makes the calls in one of the two clusters.
func (s sightScenario) play(t *testing.T, cluster int) (answers []sightAnswer) {
	synctest.Test(t, func(t *testing.T) {
		w := newTenancy(t, s.grants, s.tenants[cluster]...)
		w.logIn(t, "x-boss", "the first token", true)
		w.alice = w.become(t, s.caller)
		events := w.watch(t, w.alice, &api.EventsRequest{})
		for i, step := range s.steps {
			if n := step.elsewhere[cluster]; n >= 0 && n < len(changesElsewhere) {
				// A change fails if this cluster lacks its record.
				_, _ = w.ask(t.Context(), root, changesElsewhere[n].method, changesElsewhere[n].request)
			} else if n -= len(changesElsewhere); n == 0 || n == 1 {
				w.logIn(t, []string{"x-boss", "x-team"}[n], fmt.Sprint("token ", i), i%2 == 0)
			}
			ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(api.RequestIDKey, fmt.Sprint("request-", i)))
			replies, err := w.ask(ctx, w.alice, step.method, step.request)
			lines := masked(replies)
			if step.method == "Logs" || step.method == "Usage" { // These replies have no order.
				slices.Sort(lines)
			}
			if err != nil {
				lines = append(lines, fmt.Sprintf("%s: %v (%s)", warden.CodeOf(err), err, warden.HintOf(err)))
			}
			// The removal of a volume takes two commands, and a stream may report only the second.
			// A failed restore or move creates a volume and removes it, and a stream may report
			// neither.
			copies := err != nil && (step.method == "RestoreVolume" || step.method == "MoveVolumes")
			lines = append(lines, masked(slices.DeleteFunc(events(), func(m proto.Message) bool {
				return m.(*api.Event).Kind == api.Kind_KIND_VOLUME && (copies || m.(*api.Event).Action == "update")
			}))...)
			text := varying.ReplaceAllString(strings.Join(lines, "\n"), "…")
			answers = append(answers, sightAnswer{text, err == nil || strings.Contains(text, errExecReached.Error())})
		}
	})
	return answers
}

// varying matches the raft indexes and the times in a message.
var varying = regexp.MustCompile(`index \d+|\d{4}-\d\d-\d\d[T ][\d:]+`)

// masked returns the messages as text, without the values that docs/reference/roles.md lists as
// shared by all zones, and without times and random tokens.
func masked(messages []proto.Message) (lines []string) {
	for _, m := range messages {
		m = proto.Clone(m)
		_ = protorange.Range(m.ProtoReflect(), func(p protopath.Values) error {
			m, ok := p.Index(-1).Value.Interface().(protoreflect.Message)
			if !ok {
				return nil
			}
			for f := range m.Range {
				name := string(f.Name())
				switch strings.TrimPrefix(string(f.FullName()), "warden.v1.") {
				case "VirtualIP.address", "NetworkMember.virtual_ip", "AddressBlock.id", "AddressBlock.prefix", "AddressBlock.next", "AddressBlock.meta",
					"PortConfig.published", "CreateTokenReply.token", "WhoAmIReply.docker_cas":
					m.Clear(f)
				}
				if name == "index" || strings.HasSuffix(name, "_index") || strings.HasSuffix(name, "_ns") {
					m.Clear(f)
				}
			}
			return nil
		})
		lines = append(lines, prototext.MarshalOptions{}.Format(m))
	}
	return lines
}

// ask makes any call of Control, and returns the reply or the messages of the stream. A stream that
// does not end is cut off after a moment.
func (w tenancy) ask(ctx context.Context, actor *api.Actor, method string, request proto.Message) ([]proto.Message, error) {
	for _, m := range api.Control_ServiceDesc.Methods {
		if m.MethodName == method {
			reply, err := m.Handler(w.As(actor), ctx, func(into any) error { proto.Merge(into.(proto.Message), request); return nil }, nil)
			if err != nil {
				return nil, api.FromError(err)
			}
			return []proto.Message{reply.(proto.Message)}, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 900*time.Millisecond)
	defer cancel()
	s := &anyStream{ctx: ctx, request: request}
	i := slices.IndexFunc(api.Control_ServiceDesc.Streams, func(d grpc.StreamDesc) bool { return d.StreamName == method })
	err := api.Control_ServiceDesc.Streams[i].Handler(w.As(actor), s)
	return s.sent, api.FromError(err)
}

// watch opens a stream of events. The result returns the events since its last call.
func (w tenancy) watch(t *testing.T, actor *api.Actor, r *api.EventsRequest) func() []proto.Message {
	sent := make(chan proto.Message, 1000)
	go func() { // ends with the test
		_ = w.As(actor).Events(r, &stream[api.Event]{ctx: t.Context(), send: func(e *api.Event) error { sent <- e; return nil }})
	}()
	synctest.Wait()
	return func() (events []proto.Message) {
		for synctest.Wait(); len(sent) > 0; {
			events = append(events, <-sent)
		}
		return events
	}
}

// anyStream is the server's side of a stream of any method.
type anyStream struct {
	grpc.ServerStream
	ctx     context.Context
	request proto.Message // nil once it was received
	sent    []proto.Message
}

func (s *anyStream) Context() context.Context { return s.ctx }

func (s *anyStream) SendMsg(m any) error {
	s.sent = append(s.sent, proto.Clone(m.(proto.Message)))
	return nil
}

func (s *anyStream) RecvMsg(into any) error {
	if s.request == nil {
		return io.EOF
	}
	proto.Merge(into.(proto.Message), s.request)
	s.request = nil
	return nil
}
