package dockerspec_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/servicespec"
)

var newest = dockerspec.Options{}

// failer is the part of testing.T that rapid.T has, too.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

func toJSON(t failer, v any) string {
	data, err := json.Marshal(v)
	if err != nil {
		t.Fatalf("Marshal(%v) = %v", v, err)
	}
	return string(data)
}

func fromJSON(t failer, text string) *swarm.ServiceSpec {
	spec := &swarm.ServiceSpec{}
	if err := json.Unmarshal([]byte(text), spec); err != nil {
		t.Fatalf("Unmarshal(%s) = %v", text, err)
	}
	return spec
}

func fromText(t failer, text string) *api.ServiceSpec {
	spec := &api.ServiceSpec{}
	if err := prototext.Unmarshal([]byte(text), spec); err != nil {
		t.Fatalf("Unmarshal(%s) = %v", text, err)
	}
	return spec
}

// idOf returns the ID of the secret, config or network with the name.
func idOf(name string) string { return name + strings.Repeat("0", warden.IDLength-len(name)) }

// store returns the spec that a manager stores: completed, and with the IDs and names of the
// objects that it refers to.
func store(t failer, spec, current *api.ServiceSpec) *api.ServiceSpec {
	t.Helper()
	spec, _, err := servicespec.Complete(context.Background(), spec, servicespec.Options{Current: current})
	if err != nil {
		t.Fatalf("Complete() = %v", err)
	}
	for _, r := range spec.Task.Files() {
		r.SecretName = strings.TrimRight(cmp.Or(r.SecretName, r.SecretId), "0")
		r.SecretId = cmp.Or(r.SecretId, idOf(r.SecretName))
	}
	for _, n := range spec.Task.Network.GetNetworks() {
		n.NetworkName = strings.TrimRight(n.NetworkName, "0")
		n.NetworkId = idOf(n.NetworkName)
	}
	return spec
}

// accept returns the spec that is stored after a client has posted the JSON.
func accept(t failer, text string, current *api.ServiceSpec) *api.ServiceSpec {
	t.Helper()
	posted, before := fromJSON(t, text), api.Clone(current)
	spec, found := dockerspec.ParseService(posted, current, dockerspec.Options{})
	if err := found.Err("parsing"); err != nil {
		t.Fatalf("ParseService(%s, %v) = %v", text, current, err)
	}
	if !proto.Equal(current, before) || toJSON(t, posted) != toJSON(t, fromJSON(t, text)) {
		t.Fatalf("ParseService(%s, %v) changed its arguments", text, before)
	}
	return store(t, spec, current)
}

// webJSON returns a spec with the given further members of its container, its task and itself.
func webJSON(container, task, service string) string {
	more := func(members string) string { return strings.TrimSuffix(","+members, ",") }
	return fmt.Sprintf(`{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"nginx:1"%s}%s}%s}`, more(container), more(task), more(service))
}

// clientSpecs are requests of the docker command 28 and of the library for Python.
var clientSpecs = map[string]string{
	"stack deploy": `{"Name":"st_b","Labels":{"com.docker.stack.image":"app","com.docker.stack.namespace":"st"},"TaskTemplate":{"ContainerSpec":{"Image":"app:latest",
		"Labels":{"com.docker.stack.namespace":"st"},"Env":["A","B=1"],"Privileges":{"CredentialSpec":null,"SELinuxContext":null,"NoNewPrivileges":false},
		"Mounts":[{"Type":"volume","Source":"st_v","Target":"/data/","VolumeOptions":{"Labels":{"com.docker.stack.namespace":"st"},"DriverConfig":{"Name":"local"}}}],
		"Hosts":["host-gateway gw"],"Secrets":[{"File":{"Name":"/run/secrets/s","UID":"0","GID":"0","Mode":292},"SecretName":"s"}],
		"Configs":[{"File":{"Name":"rel/x","UID":"0","GID":"0","Mode":292},"ConfigID":"c000000000000000000000000","ConfigName":"c"}]},"Resources":{},"RestartPolicy":{"MaxAttempts":2},
		"Placement":{"Constraints":["node.role == manager"],"Platforms":[{"Architecture":"amd64","OS":"linux"},{"OS":"linux"},{"Architecture":"unknown","OS":"unknown"}]},
		"Networks":[{"Target":"st_default","Aliases":["b","b"]}],"LogDriver":{"Options":{"max-size":"10m"}},"ForceUpdate":0},"Mode":{"Replicated":{}},
		"RollbackConfig":{"Parallelism":1,"FailureAction":"rollback","MaxFailureRatio":0,"Order":""},"EndpointSpec":{"Ports":[{"Protocol":"tcp","TargetPort":81,"PublishMode":"ingress"}]}}`,
	"service create": `{"Name":"x","Labels":{},"TaskTemplate":{"ContainerSpec":{"Image":"app:latest","Init":false,"DNSConfig":{}},"Resources":{"Limits":{},"Reservations":{}},
		"Placement":{},"ForceUpdate":0},"Mode":{"Replicated":{}},"EndpointSpec":{"Mode":"vip"}}`,
	"python": `{"Name":"x","Labels":null,"TaskTemplate":{"ContainerSpec":{"Image":"app","Command":null,"Args":null,"Secrets":[null],"Ulimits":[null],
		"Mounts":[{"Target":"/t","Source":null,"Type":"tmpfs","ReadOnly":false}],"Healthcheck":{"Test":null,"Interval":null}}},"Mode":{"replicated":{"Replicas":2}},"EndpointSpec":null}`,
}

// A minimal spec is stored with Docker's defaults. The default policies for stops, restarts and
// updates are shown only on request.
func TestDefaultsAreDockers(t *testing.T) {
	got := accept(t, webJSON(`"Secrets":[{"SecretName":"db"}],"Configs":[{"ConfigName":"conf"}]`, "", ""), nil)
	want := fromText(t, `name:"web" replicas:1 task:{image:"nginx:1" zone:"default" resources:{} restart:RESTART_ANY stop_grace_ns:10000000000 restart_delay_ns:5000000000
		secrets:{secret_id:"`+idOf("db")+`" secret_name:"db" target:"db" mode:0444} configs:{secret_id:"`+idOf("conf")+`" secret_name:"conf" target:"/conf" mode:0444}
		network:{mode:NETWORK_MODE_OWN} container:{confinement:CONFINEMENT_ORDINARY init:INIT_NEVER} edition:6}`)
	if !proto.Equal(got, want) {
		t.Errorf("the stored spec = %v, want %v", got, want)
	}
	plain := accept(t, webJSON("", "", ""), nil)
	for defaults, want := range map[bool]string{
		false: `{"Name":"web","Labels":{},"TaskTemplate":{"ContainerSpec":{"Image":"nginx:1","Isolation":"default"},"Resources":{},"Placement":{},` +
			`"ForceUpdate":0,"Runtime":"container"},"Mode":{"Replicated":{"Replicas":1}},"EndpointSpec":{"Mode":"vip"}}`,
		true: `{"Name":"web","Labels":{},"TaskTemplate":{"ContainerSpec":{"Image":"nginx:1","StopGracePeriod":10000000000,"DNSConfig":{},"Isolation":"default"},` +
			`"Resources":{},"RestartPolicy":{"Condition":"any","Delay":5000000000,"MaxAttempts":0},"Placement":{},"ForceUpdate":0,"Runtime":"container"},"Mode":{"Replicated":{"Replicas":1}},` +
			`"UpdateConfig":{"Parallelism":1,"FailureAction":"pause","Monitor":5000000000,"MaxFailureRatio":0,"Order":"stop-first"},` +
			`"RollbackConfig":{"Parallelism":1,"FailureAction":"pause","Monitor":5000000000,"MaxFailureRatio":0,"Order":"stop-first"},"EndpointSpec":{"Mode":"vip"}}`,
	} {
		if got := toJSON(t, dockerspec.FormatServiceSpec(plain, defaults)); got != want {
			t.Errorf("FormatServiceSpec(defaults: %t) =\n%s, want\n%s", defaults, got, want)
		}
	}
}

// Tools that compare a service with its description must find what they have sent.
func TestStatedValuesComeBack(t *testing.T) {
	for path, value := range map[string]string{
		"TaskTemplate.ContainerSpec.Init":                                `false`,
		"TaskTemplate.ContainerSpec.StopGracePeriod":                     `10000000000`,
		"TaskTemplate.ContainerSpec.Privileges.Seccomp.Mode":             `"default"`,
		"TaskTemplate.ContainerSpec.Privileges.AppArmor.Mode":            `"default"`,
		"TaskTemplate.ContainerSpec.Mounts[].TmpfsOptions.Options":       `[["noexec"]]`,
		"TaskTemplate.ContainerSpec.Mounts[].VolumeOptions.DriverConfig": `{"Name":"local"}`,
		"TaskTemplate.RestartPolicy.Delay":                               `5000000000`,
		"TaskTemplate.RestartPolicy.Window":                              `0`,
		"TaskTemplate.Resources.SwapBytes":                               `0`,
		"TaskTemplate.Resources.MemorySwappiness":                        `-1`,
		"TaskTemplate.LogDriver.Options":                                 `{"max-file":"3","tag":"{{.Name}}"}`,
		"Labels":                                                         `{"warden.zone":"default"}`,
		"UpdateConfig.Parallelism":                                       `1`,
		"RollbackConfig.FailureAction":                                   `"rollback"`,
	} {
		s := sample{value: value, beside: map[string]string{"Mounts": `{"Type":"volume","Target":"/data"}`}}
		if strings.Contains(path, "Tmpfs") {
			s.beside["Mounts"] = `{"Type":"tmpfs","Target":"/data"}`
		}
		if got := valueAt(t, dockerspec.FormatServiceSpec(accept(t, s.specJSON(t, path, true), nil), false), path); got != value {
			t.Errorf("%s comes back as %s, want %s", path, got, value)
		}
	}
}

// ParseService reports all faults of a spec in order, each under its field's name. No finding
// repeats the password "hunter2".
func TestFindings(t *testing.T) {
	for _, c := range []struct {
		spec string
		want []string // the beginnings of the findings; "warning " precedes a warning
	}{
		{`{}`, []string{"Image: the service has no image"}},
		{`{"Name":"a b","TaskTemplate":{"ContainerSpec":{"Image":"host:latest"}},"Mode":{"Global":{},"Replicated":{}}}`, []string{"Name: ", "Mode: ", "Image: Docker's clients send"}},
		{webJSON(`"User":"a b","Dir":"srv","StopSignal":"SIGFOO","CapabilityAdd":["FLY"],"Sysctls":{"vm.max_map_count":"1"},"Hosts":["db:10.0.0.1"]`, "", ""),
			[]string{"Dir: ", "User: ", "StopSignal: ", "Hosts[0]: ", "Sysctls.vm.max_map_count: ", "CapabilityAdd: "}},
		{webJSON(`"Mounts":[{"Type":"tmpfs","Target":"/t"},{"Source":"/sys","Target":"/sys","BindOptions":{"Propagation":"rslave"}},{"Type":"npipe","Source":"/a","Target":"/b"}]`, "", ""),
			[]string{"Mounts[1]: a mount cannot have the target /sys", `Mounts[2].Type: "npipe" is not supported; use bind, volume or tmpfs`}},
		{webJSON(`"Mounts":[{"Type":"tmpfs","Target":"/t","VolumeOptions":{},"BindOptions":{"CreateMountpoint":true}}]`, "", ""), []string{"Mounts[0].BindOptions: these options"}},
		{webJSON(`"Mounts":[{"Type":"tmpfs","Target":"/t"},{"Type":"tmpfs","Target":"/t/"}]`, "", ""), []string{"Mounts: two mounts"}},
		{webJSON(`"Mounts":[{"Type":"volume","Source":"data","Target":"/t"}]`, "", `"UpdateConfig":{"Order":"start-first","Delay":-1}`), []string{"UpdateConfig.Order: ", "UpdateConfig.Delay: "}},
		{webJSON(`"Env":["TZ","hunter2","A={{if eq .Task.Slot \"1\"}}hunter2{{end}}","B={{.Name}}"],"Hostname":"{{.Node.ID}}{{.Task.ID}}{{.Service.ID}}"`, "", ""),
			[]string{"Hostname: ", "warning Env[0]: the variable TZ has no value", "warning Env[1]: the variable has no value", `Env[2]: the variable "A" has a template`}},
		{webJSON(`"Secrets":[{"SecretName":"a","File":{"Name":"a","UID":"app","Mode":644}},{"SecretName":"b","File":{"Name":"/proc/b"}},{}]`, "", ""),
			[]string{"Secrets[0].File.UID: ", "Secrets[0].File.Mode: the mode 644, in octal 01204,", "warning Secrets[1].File.Mode: ", "Secrets[1].File.Name: ", "Secrets[2]: "}},
		{webJSON("", `"LogDriver":{"Name":"loki","Options":{"loki-url":"https://a:hunter2@b"}}`, ""), []string{"LogDriver.Name: "}},
		{webJSON("", `"LogDriver":{"Options":{"max-size":"hunter2","splunk-token":"hunter2","tag":"a"}}`, ""),
			[]string{"LogDriver.Options.max-size: ", "LogDriver.Options.splunk-token: ", "warning LogDriver.Options.tag: "}},
		{webJSON("", `"Networks":[{"Target":"host"},{"Target":"back"},{"Target":"back"}]`, `"EndpointSpec":{"Ports":[{"TargetPort":80,"Protocol":"sctp"}]}`),
			[]string{"Networks[0].Target: ", "Networks[2].Target: ", "EndpointSpec.Ports[0].Protocol: ", "EndpointSpec.Ports[0]: a service on the host network"}},
		{webJSON("", `"Placement":{"Constraints":["node.role==manager","disk==ssd"]},"Resources":{"Limits":{"MemoryBytes":512,"Pids":-1}}`, ""),
			[]string{"warning Resources.Limits.Pids: ", "Resources.Limits.MemoryBytes: ", "Placement.Constraints[1]: "}},
		{webJSON("", `"RestartPolicy":{"Condition":"always","MaxAttempts":4294967296}`, `"Mode":{"Replicated":{"Replicas":100001}}`),
			[]string{"Mode.Replicated.Replicas: ", "RestartPolicy.Condition: ", "RestartPolicy.MaxAttempts: "}},
		{webJSON(`"Labels":{"warden.zone":"pci"}`, "", `"Labels":{"Warden.Zone":"pci","a\u001b":"b"}`), []string{`Labels."a\x1b": `, "Labels.Warden.Zone: ", "Labels.warden.zone: a label of the container"}},
	} {
		_, found := dockerspec.ParseService(fromJSON(t, c.spec), nil, newest)
		var got []string
		for _, f := range found {
			text := strings.TrimPrefix(strings.TrimPrefix(f.String(), "TaskTemplate."), "ContainerSpec.")
			if !f.Refusal {
				text = "warning " + text
			}
			got = append(got, text)
		}
		if !slices.EqualFunc(got, c.want, strings.HasPrefix) || strings.Contains(strings.Join(got, ""), "hunter2") {
			t.Errorf("ParseService(%s) =\n%s\nwant %q", c.spec, strings.Join(got, "\n"), c.want)
		}
	}
}

func TestFindingsAreBounded(t *testing.T) {
	for members, want := range map[string]int{
		`"Hosts":[` + strings.Repeat(`"a",`, 1023) + `"a"]`:   100,
		`"Env":[` + strings.Repeat(`"a",`, 1023) + `"a"]`:     100,
		`"Mounts":[` + strings.Repeat(`{},`, 100_000) + `{}]`: 1,
	} {
		if _, found := dockerspec.ParseService(fromJSON(t, webJSON(members, "", "")), nil, newest); len(found) != want {
			t.Errorf("ParseService(%s) has %d findings, want %d", warden.Clip(members), len(found), want)
		}
	}
}

func TestZone(t *testing.T) {
	inPCI := accept(t, webJSON("", "", `"Labels":{"warden.zone":"pci"}`), nil)
	for _, c := range []struct {
		labels       string
		current      *api.ServiceSpec
		header, want string
	}{
		{`{}`, nil, "", ""}, {`{}`, nil, "dmz", "dmz"}, {`{"warden.zone":"pci"}`, nil, "dmz", "pci"},
		{`{}`, inPCI, "dmz", "pci"}, {`{"warden.zone":""}`, inPCI, "", "pci"}, {`{"warden.zone":"default"}`, inPCI, "", "default"},
	} {
		got, _ := dockerspec.ParseService(fromJSON(t, webJSON("", "", `"Labels":`+c.labels)), c.current, dockerspec.Options{Zone: c.header})
		if got.Task.Zone != c.want || len(got.Labels) > 0 {
			t.Errorf("%+v: the zone is %q, and the labels are %q", c, got.Task.Zone, got.Labels)
		}
	}
}

// A spec from a file says nothing about the settings that only Warden has.
func TestUpdateKeepsWhatOnlyWardenHas(t *testing.T) {
	const own = `zone:"pci" force:3 platforms:{image:"nginx:1" names:"linux/amd64/v3"} resources:{} restart:RESTART_ANY stop_grace_ns:10000000000 restart_delay_ns:5000000000
		network:{mode:NETWORK_MODE_OWN} container:{confinement:CONFINEMENT_STRICT init:INIT_NEVER}
		identity:{on_change:ON_CHANGE_RESTART} reload_command:"CMD" reload_command:"reload"`
	spec := func(target string, port int) *api.ServiceSpec {
		return fromText(t, fmt.Sprintf(`name:"web" replicas:1 placement:{anti_affinities:"service==db" strategy:PLACEMENT_STRATEGY_BINPACK}
			ports:{protocol:PROTOCOL_TCP mode:PUBLISH_INGRESS target:%d published:80 zones:"dmz"} task:{image:"nginx:1" %s
			secrets:{secret_id:%q secret_name:"db" target:%q mode:0444 version:2}
			secrets:{secret_id:%q secret_name:"tls" target:"tls" mode:0444 on_change:ON_CHANGE_COMMAND}
			configs:{secret_id:%q secret_name:"conf" target:"/conf" mode:0444 on_change:ON_CHANGE_SIGNAL signal:"SIGHUP" templated:true}}`, port, own, idOf("db"), target, idOf("tls"), idOf("conf")))
	}
	got := accept(t, webJSON(`"Secrets":[{"SecretName":"db","File":{"Name":"key","Mode":292}},{"SecretName":"tls"}],"Configs":[{"ConfigID":"`+idOf("conf")+`"}]`, "",
		`"EndpointSpec":{"Ports":[{"TargetPort":8081,"PublishedPort":80}]}`), spec("db", 8080))
	if want := spec("key", 8081); !proto.Equal(got, want) {
		t.Errorf("the updated spec = %v, want %v", got, want)
	}
}

func TestUpdateKeepsTheVariablesOfSecrets(t *testing.T) {
	ref := func(name, target string) string {
		return fmt.Sprintf(`{"SecretName":%q,"File":{"Name":%q,"Mode":292}}`, name, target)
	}
	for posted, want := range map[string]string{
		ref("db", "db"):                           "DB",
		ref("db", "/run/secrets/db"):              "DB",
		ref("db", "moved"):                        "DB",
		ref("db-v2", "db"):                        "DB",
		ref("db", "copy") + "," + ref("db", "db"): ",DB",
		ref("other", "other"):                     "",
	} {
		current := fromText(t, `name:"web" task:{image:"nginx:1" secrets:{secret_name:"db" target:"db" env:"DB"}}`)
		var got []string
		for _, r := range accept(t, webJSON(`"Secrets":[`+posted+`]`, "", ""), current).Task.Secrets {
			got = append(got, r.Env)
		}
		if strings.Join(got, ",") != want {
			t.Errorf("after an update to %s, the variables are %q, want %q", posted, got, want)
		}
	}
}

func TestUpdateNeverMovesTasksToTheNodesNetwork(t *testing.T) {
	for _, network := range []string{`mode:NETWORK_MODE_OWN networks:{network_name:"back"}`, `mode:NETWORK_MODE_OWN`, `mode:NETWORK_MODE_NONE`} {
		current := store(t, fromText(t, `name:"web" task:{image:"host" network:{`+network+`}}`), nil)
		got := accept(t, `{"TaskTemplate":{"ContainerSpec":{"Image":"host:latest"}}}`, current).Task
		if got.Image != warden.HostImage || got.Network.Mode != current.Task.Network.Mode || len(got.Network.Networks) > 0 {
			t.Errorf("after an update without networks, {%s} has the image %s and the network {%v}", network, got.Image, got.Network)
		}
	}
}

func TestIDAndNameMustAgree(t *testing.T) {
	current := accept(t, webJSON(`"Secrets":[{"SecretName":"db"}]`, "", ""), nil)
	posted := fromJSON(t, webJSON(`"Secrets":[{"SecretName":"db","SecretID":"`+idOf("next")+`"}]`, "", ""))
	if got, found := dockerspec.ParseService(posted, current, newest); found.Err("") == nil {
		t.Errorf("an update of only the ID of a secret = %v, want a refusal", got)
	}
}

// An unset Init is shown as true unless the entrypoint is an init, and stays unset if it is posted
// back unchanged. Any other post sets it, with a warning if an omitted field removes the implicit
// init.
func TestInit(t *testing.T) {
	const unset, always, never = api.Init_INIT_UNSPECIFIED, api.Init_INIT_ALWAYS, api.Init_INIT_NEVER
	for _, c := range []struct {
		current, shown, posted string
		want                   api.Init
		warns                  bool
	}{
		{``, "true", `"Init":true`, unset, false},
		{``, "true", `"Init":false`, never, false},
		{``, "true", ``, never, true},
		{`init:INIT_ALWAYS`, "true", ``, never, false},
		{`init:INIT_NEVER`, "null", `"Init":true`, always, false},
		{`entrypoint:"tini"`, "null", `"Command":["tini"]`, unset, false},
		{`entrypoint:"tini"`, "null", `"Command":["app"]`, never, false},
		{``, "true", `"Command":["tini"],"Init":true`, always, false},
	} {
		current := store(t, fromText(t, `name:"web" task:{image:"nginx:1" container:{`+c.current+`}}`), nil)
		shown := valueAt(t, dockerspec.FormatServiceSpec(current, false), "TaskTemplate.ContainerSpec.Init")
		got, found := dockerspec.ParseService(fromJSON(t, webJSON(c.posted, "", "")), current, newest)
		if init := got.Task.Container.Init; shown != c.shown || init != c.want || len(found) > 0 != c.warns {
			t.Errorf("%+v: Init is shown as %s and becomes %s, with the findings %v", c, shown, init, found)
		}
	}
}

func TestLosingNoNewPrivilegesGetsAWarning(t *testing.T) {
	const with = `"Privileges":{"NoNewPrivileges":true}`
	current := accept(t, webJSON(with, "", ""), nil)
	for members, kept := range map[string]bool{with: true, `"Privileges":{}`: false, ``: false} {
		got, found := dockerspec.ParseService(fromJSON(t, webJSON(members, "", "")), current, newest)
		if got.Task.Container.NoNewPrivileges != kept || len(found.Warnings()) == 0 != kept {
			t.Errorf("an update with {%s} gives {%v} and the findings %v", members, got.Task.Container, found)
		}
	}
}

// Other clients can change a spec without regard to docker_fields, or write any entry there.
func TestStoredFieldsNeverLie(t *testing.T) {
	spec := accept(t, clientSpecs["stack deploy"], nil)
	spec.Task.Logs.FileBytes, spec.Task.Mounts[0].Type, spec.Rollback = 20_000, api.MountType_MOUNT_TYPE_TMPFS, &api.UpdatePolicy{FailureAction: api.FailureAction_FAILURE_ACTION_CONTINUE}
	const constraint = `TaskTemplate.Placement.Constraints["node.role==manager"]`
	if spec.DockerFields[constraint] == "" {
		t.Fatalf("the stored fields %q lack the spelling of the constraint", spec.DockerFields)
	}
	spec.DockerFields[constraint] = "node.role==worker"
	for path, want := range map[string]string{
		"TaskTemplate.LogDriver.Options": `{"max-size":"20000"}`, "TaskTemplate.ContainerSpec.Mounts[].VolumeOptions": "null",
		"RollbackConfig.FailureAction": `"continue"`, "TaskTemplate.Placement.Constraints": `["node.role==manager"]`,
	} {
		if got := valueAt(t, dockerspec.FormatServiceSpec(spec, false), path); got != want {
			t.Errorf("%s = %s, want %s", path, got, want)
		}
	}
}

func TestOutdatedFieldsDoNotReturn(t *testing.T) {
	spec := accept(t, webJSON(`"Mounts":[{"Type":"tmpfs","Target":"/t","Consistency":"cached"}]`, "", ""), nil)
	spec.Task.Mounts = nil // An older wardenctl leaves docker_fields as it is.
	if got := accept(t, webJSON(`"Mounts":[{"Type":"tmpfs","Target":"/t"}]`, "", ""), spec); len(got.DockerFields) > 0 {
		t.Errorf("a new mount has the stored fields %q of a removed one", got.DockerFields)
	}
}

// A viewer gets specs with hidden values, and of a previous spec in a hidden zone only the zone.
// Managers recognise the word "(hidden)" in an update, so it must arrive there.
func TestHiddenValues(t *testing.T) {
	if got := dockerspec.FormatServiceSpec(&api.ServiceSpec{Name: "web", Task: &api.TaskSpec{Zone: "pci"}}, true); got.TaskTemplate.ContainerSpec == nil || got.Mode.Replicated.Replicas == nil {
		t.Errorf("a hidden spec is shown as %s, and clients expect a container and replicas", toJSON(t, got))
	}
	real := accept(t, webJSON(`"Env":["A=hunter2"],"Args":["hunter2"]`, "", ""), nil)
	hidden := api.Clone(real)
	hidden.Task.Env, hidden.Task.Command = []string{"A=(hidden)"}, []string{"(hidden)"}
	for _, current := range []*api.ServiceSpec{real, hidden} {
		if got := accept(t, toJSON(t, dockerspec.FormatServiceSpec(hidden, false)), current); !proto.Equal(got, hidden) {
			t.Errorf("posting a spec with hidden values = %v, want %v", got, hidden)
		}
	}
}

func TestFamiliarImage(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("a", 64)
	for image, want := range map[string]string{
		"nginx": "nginx:latest", "docker.io/library/nginx:1": "nginx:1", "index.docker.io/team/app": "team/app:latest", "library/a/b": "library/a/b:latest",
		"nginx" + digest: "nginx" + digest, "registry.example:5000/app": "registry.example:5000/app:latest", "docker.io/evil.example/app": "docker.io/evil.example/app:latest",
		"docker-archive:/srv/app.tar": "docker-archive:/srv/app.tar",
	} {
		if got := dockerspec.FamiliarImage(image); got != want {
			t.Errorf("FamiliarImage(%q) = %q, want %q", image, got, want)
		}
	}
}

func BenchmarkFormatTaskSpec(b *testing.B) {
	task := accept(b, clientSpecs["stack deploy"], nil).Task
	for b.Loop() {
		dockerspec.FormatTaskSpec(task)
	}
}

func BenchmarkParseServiceUpdate(b *testing.B) {
	posted, current := fromJSON(b, clientSpecs["stack deploy"]), accept(b, clientSpecs["stack deploy"], nil)
	for b.Loop() {
		dockerspec.ParseService(posted, current, newest)
	}
}

// The size of a local volume has no effect. The client gets a warning, and gets the option back.
func TestSizeOfAVolume(t *testing.T) {
	text := webJSON(`"Mounts":[{"Type":"volume","Source":"data","Target":"/t",`+
		`"VolumeOptions":{"DriverConfig":{"Options":{"size":"1"}}}}]`, "", "")
	spec, found := dockerspec.ParseService(fromJSON(t, text), nil, newest)
	if warnings := found.Warnings(); found.Err("") != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "do not limit the size") {
		t.Fatalf("ParseService(%s) finds %v, want one warning", text, found)
	}
	shown := dockerspec.FormatServiceSpec(spec, false).TaskTemplate.ContainerSpec.Mounts[0].VolumeOptions
	if len(spec.Task.Mounts[0].DriverOptions) > 0 || shown.DriverConfig.Options["size"] != "1" {
		t.Errorf("ParseService(%s) = %v, shown with %+v, want a plain volume that is shown with its size", text, spec, shown.DriverConfig)
	}
}

// Docker's spec has no field for the range from which a published port is chosen.
func TestAnUpdateKeepsTheRangeOfAPort(t *testing.T) {
	current := accept(t, webJSON("", "", `"EndpointSpec":{"Ports":[{"TargetPort":80}]}`), nil)
	current.Ports[0].ChooseFrom, current.Ports[0].ChooseTo = 8000, 8010
	next := accept(t, webJSON("", "", `"EndpointSpec":{"Ports":[{"TargetPort":81},{"TargetPort":80}]}`), current)
	if added, kept := next.Ports[0].RangeText(), next.Ports[1].RangeText(); added != "" || kept != "8000-8010" {
		t.Errorf("the ports after an update = %v, want the range only for the target 80", next.Ports)
	}
}
