package dockerspec_test

import (
	"encoding/json"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/dockerspec"
)

// The classes of fields, as docs/reference/docker-options.md names them.
const (
	mapped  = "mapped"
	stored  = "stored"
	refused = "refused"
)

// sample says how a test sets one field of Docker's spec.
type sample struct {
	class string
	value string // JSON
	// beside holds other members of an object around the field, by the name of that object.
	beside map[string]string
}

// samples has an entry for each leaf of swarm.ServiceSpec. A field that takes only its default
// value is refused. C stands for TaskTemplate.ContainerSpec, and T for TaskTemplate.
var samples = func() map[string]sample {
	all := map[string]sample{}
	add := func(class, prefix string, beside map[string]string, fields ...string) {
		for _, field := range fields {
			name, value, _ := strings.Cut(field, "=")
			path := prefix + name
			if rest, ok := strings.CutPrefix(path, "C."); ok {
				path = "T.ContainerSpec." + rest
			}
			if rest, ok := strings.CutPrefix(path, "T."); ok {
				path = "TaskTemplate." + rest
			}
			all[path] = sample{class, value, beside}
		}
	}
	in := func(object, members string) map[string]string { return map[string]string{object: members} }
	add(mapped, "", nil, `Name="other"`, `Labels={"a":"b"}`, `Mode.Replicated.Replicas=3`, `Mode.Global={}`, `Mode.GlobalJob={}`, `EndpointSpec.Mode="dnsrr"`,
		`Mode.ReplicatedJob.MaxConcurrent=2`, `Mode.ReplicatedJob.TotalCompletions=2`)
	for _, config := range []string{"UpdateConfig.", "RollbackConfig."} {
		add(mapped, config, nil, `Parallelism=2`, `Delay=1000`, `FailureAction="continue"`, `Monitor=1000`, `MaxFailureRatio=0.2`, `Order="start-first"`)
	}
	port := in("Ports", `{"TargetPort":80}`)
	add(mapped, "EndpointSpec.Ports[].", port, `Protocol="udp"`, `TargetPort=81`, `PublishedPort=8080`, `PublishMode="host"`)
	add(stored, "EndpointSpec.Ports[].", port, `Name="http"`)

	add(mapped, "T.", nil, `ForceUpdate=1`, `RestartPolicy.Condition="none"`, `RestartPolicy.Delay=0`, `RestartPolicy.MaxAttempts=2`, `RestartPolicy.Window=1000`,
		`Placement.Constraints=["node.Labels.Disk == ssd"]`, `Placement.MaxReplicas=1`,
		`LogDriver.Options={"max-size":"10m"}`, `Resources.Limits.NanoCPUs=1000000000`, `Resources.Limits.MemoryBytes=100000000`, `Resources.Limits.Pids=9`,
		`Resources.Reservations.NanoCPUs=1`, `Resources.Reservations.MemoryBytes=1`)
	add(mapped, "T.Placement.Preferences[].Spread.", in("Spread", `{"SpreadDescriptor":"node.id"}`), `SpreadDescriptor="node.labels.rack"`)
	add(mapped, "T.Placement.Platforms[].", in("Platforms", `{"OS":"linux","Architecture":"amd64"}`), `OS="windows"`, `Architecture="arm64"`)
	const generic = "T.Resources.Reservations.GenericResources[]."
	add(mapped, generic+"DiscreteResourceSpec.", in("DiscreteResourceSpec", `{"Kind":"gpu","Value":1}`), `Kind="fpga"`, `Value=2`)
	add(refused, generic+"NamedResourceSpec.", nil, `Kind="gpu"`, `Value="a"`)
	network := in("Networks", `{"Target":"back"}`)
	add(mapped, "T.Networks[].", network, `Target="`+idOf("front")+`"`, `Aliases=["db"]`)
	add(refused, "T.Networks[].", network, `DriverOpts={"a":"hunter2"}`)
	add(stored, "T.", nil, `LogDriver.Name="json-file"`)
	add(refused, "T.", nil, `Runtime="plugin"`, `NetworkAttachmentSpec.ContainerID="a"`, `Resources.SwapBytes=1`, `Resources.MemorySwappiness=1`)
	add(refused, "T.PluginSpec.", nil, `Name="a"`, `Remote="a"`, `Disabled=true`, `Env=["A=hunter2"]`, `Privileges[].Name="a"`, `Privileges[].Description="a"`, `Privileges[].Value=["a"]`)

	add(mapped, "C.", nil, `Image="redis:7"`, `Labels={"a":"b"}`, `Command=["sh"]`, `Args=["-c"]`, `Hostname="a{{.Task.Slot}}"`, `Env=["A=b"]`, `Dir="/srv"`, `User="app"`,
		`Groups=["audio"]`, `Init=true`, `StopSignal="quit"`, `TTY=true`, `ReadOnly=true`, `StopGracePeriod=0`, `Hosts=["10.0.0.1 db"]`, `Sysctls={"net.core.somaxconn":"9"}`,
		`CapabilityAdd=["net_admin"]`, `CapabilityDrop=["ALL"]`, `Privileges.NoNewPrivileges=true`,
		`DNSConfig.Nameservers=["10.0.0.1"]`, `DNSConfig.Search=["example.com"]`, `DNSConfig.Options=["ndots:1"]`)
	add(mapped, "C.Healthcheck.", nil, `Test=["NONE"]`, `Interval=1000000`, `Timeout=1000000`, `StartPeriod=1000000`, `StartInterval=1000000`, `Retries=1`)
	add(mapped, "C.Ulimits[].", in("Ulimits", `{"Name":"nofile","Soft":1,"Hard":5}`), `Name="core"`, `Soft=2`, `Hard=6`)
	add(refused, "C.", nil, `OpenStdin=true`, `Isolation="hyperv"`, `OomScoreAdj=-1`)
	add(refused, "C.Privileges.", nil, `CredentialSpec.Config="a"`, `CredentialSpec.File="a"`, `CredentialSpec.Registry="a"`, `SELinuxContext.Disable=true`, `SELinuxContext.User="a"`,
		`SELinuxContext.Role="a"`, `SELinuxContext.Type="a"`, `SELinuxContext.Level="a"`, `Seccomp.Mode="unconfined"`, `Seccomp.Profile="e30="`, `AppArmor.Mode="disabled"`)
	for _, noun := range []string{"Secret", "Config"} {
		file := map[string]string{noun + "s": `{"` + noun + `Name":"db"}`, "File": `{"Name":"db","Mode":292}`}
		add(mapped, "C."+noun+"s[].", file, noun+`Name="other"`, `File.Name="a/b"`, `File.UID="5"`, `File.GID="5"`, `File.Mode=256`)
		add(mapped, "C."+noun+"s[].", in(noun+"s", `{"`+noun+`ID":"`+idOf("db")+`"}`), noun+`ID="`+idOf("other")+`"`)
	}
	add(refused, "C.Configs[].", in("Configs", `{"ConfigName":"db"}`), `Runtime={}`)

	bind, volume, tmpfs := in("Mounts", `{"Type":"bind","Source":"/srv","Target":"/data","ReadOnly":true}`), in("Mounts", `{"Type":"volume","Source":"data","Target":"/data"}`), in("Mounts", `{"Type":"tmpfs","Target":"/data"}`)
	const mount = "C.Mounts[]."
	add(mapped, mount, volume, `Source="other"`, `Target="/other/"`, `ReadOnly=true`, `VolumeOptions.NoCopy=true`, `VolumeOptions.Labels={"a":"b"}`, `VolumeOptions.Subpath="a"`)
	add(mapped, mount, volume, `VolumeOptions.DriverConfig.Options={"device":":/a","o":"addr=nas,soft","type":"nfs"}`)
	add(mapped, mount, tmpfs, `Type="volume"`, `TmpfsOptions.SizeBytes=1000`, `TmpfsOptions.Mode=448`)
	add(mapped, mount+"BindOptions.", bind, `Propagation="private"`, `NonRecursive=true`, `ReadOnlyNonRecursive=true`)
	add(stored, mount, bind, `Consistency="cached"`, `BindOptions.CreateMountpoint=true`, `BindOptions.ReadOnlyForceRecursive=true`)
	add(refused, mount, volume, `VolumeOptions.DriverConfig.Name="rexray"`, `VolumeOptions.DriverConfig.Options={"o":"password=hunter2"}`, `ImageOptions.Subpath="a"`, `ClusterOptions={}`)
	add(refused, mount, tmpfs, `TmpfsOptions.Options=[["exec"]]`)
	return all
}()

// leaves returns the paths of the fields of a type that have no fields themselves.
func leaves(t reflect.Type, path string) (all []string) {
	inner, marks := t, ""
	for inner.Kind() == reflect.Pointer || inner.Kind() == reflect.Slice {
		if inner.Kind() == reflect.Slice {
			marks += "[]"
		}
		inner = inner.Elem()
	}
	if inner.Kind() == reflect.Struct {
		for f := range inner.Fields() {
			switch {
			case f.Anonymous:
				all = append(all, leaves(f.Type, path)...)
			case f.IsExported():
				all = append(all, leaves(f.Type, strings.TrimPrefix(path+marks+"."+f.Name, "."))...)
			}
		}
	}
	if all == nil {
		return []string{path}
	}
	return all
}

// specJSON returns a small spec that has the objects around the field, and the field itself if set
// is true.
func (s sample) specJSON(t failer, path string, set bool) string {
	object := func(text string) (o map[string]any) {
		if err := json.Unmarshal([]byte(text), &o); err != nil {
			t.Fatalf("Unmarshal(%s) = %v", text, err)
		}
		return o
	}
	root := object(webJSON("", "", ""))
	at, names := root, strings.Split(path, ".")
	for _, name := range names[:len(names)-1] {
		name, isList := strings.CutSuffix(name, "[]")
		next, ok := at[name].(map[string]any)
		if !ok {
			if next = map[string]any{}; s.beside[name] != "" {
				next = object(s.beside[name])
			}
		}
		if at[name] = next; isList {
			at[name] = []any{next}
		}
		at = next
	}
	if set {
		at[names[len(names)-1]] = json.RawMessage(s.value)
	}
	return toJSON(t, root)
}

// valueAt returns the JSON of the field with the path, in the first entry of each list.
func valueAt(t *testing.T, spec any, path string) string {
	var at any
	if err := json.Unmarshal([]byte(toJSON(t, spec)), &at); err != nil {
		t.Fatal(err)
	}
	for name := range strings.SplitSeq(path, ".") {
		name, isList := strings.CutSuffix(name, "[]")
		object, _ := at.(map[string]any)
		at = object[name]
		if list, _ := at.([]any); isList && len(list) > 0 {
			at = list[0]
		}
	}
	return toJSON(t, at)
}

// A new version of Docker's types fails this test until each new field has a class.
func TestEveryFieldHasAClass(t *testing.T) {
	got, want := slices.Sorted(maps.Keys(samples)), leaves(reflect.TypeOf(dockerspec.FormatServiceSpec(nil, false)), "")
	for _, path := range want {
		if !slices.Contains(got, path) {
			t.Errorf("the field %s is neither mapped, stored nor refused", path)
		}
	}
	for _, path := range got {
		if !slices.Contains(want, path) {
			t.Errorf("Docker's spec has no field %s", path)
		}
	}
}

// A mapped field changes Warden's spec, and a stored field changes only docker_fields. Both come
// back as they were sent, whether they arrive with a new service or with an update. A refusal names
// the field and a way out.
func TestEveryFieldHasAnEffect(t *testing.T) {
	for path, s := range samples {
		t.Run(path, func(t *testing.T) {
			without := accept(t, webJSON("", "", ""), nil)
			if s.class != refused {
				without = accept(t, s.specJSON(t, path, false), nil)
			}
			for _, current := range []*api.ServiceSpec{nil, without} {
				text := s.specJSON(t, path, true)
				if s.class == refused {
					_, found := dockerspec.ParseService(fromJSON(t, text), current, newest)
					if len(found) != 1 || !found[0].Refusal || found[0].Hint == "" || strings.Contains(found[0].String(), "hunter2") ||
						!strings.HasPrefix(path+".", strings.ReplaceAll(found[0].Field, "[0]", "[]")+".") {
						t.Errorf("ParseService(%s) = %v, want one refusal of the field, with a hint and without a password", text, found)
					}
					continue
				}
				with := accept(t, text, current)
				if got := valueAt(t, dockerspec.FormatServiceSpec(with, false), path); got != s.value {
					t.Errorf("the field comes back as %s, want %s", got, s.value)
				}
				a, b := api.Clone(with), api.Clone(without)
				a.DockerFields, b.DockerFields = nil, nil
				if changed := !proto.Equal(a, b); changed != (s.class == mapped) {
					t.Errorf("the field is %s, and it changes %v to %v", s.class, b, a)
				}
			}
		})
	}
}

// The tables of docs/reference/docker-options.md give each field its class. A row stands for all
// fields below its path that have no row of their own.
func TestPageListsEveryField(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/docker-options.md")
	if err != nil {
		t.Fatal(err)
	}
	listed, class, used := map[string]string{}, "", map[string]bool{}
	for line := range strings.Lines(string(page)) {
		if heading, ok := strings.CutPrefix(line, "## "); ok {
			class = map[string]string{"Fields that work": mapped, "Fields that are only stored": stored, "Fields that are refused": refused}[strings.TrimSpace(heading)]
		}
		if cells := strings.Split(line, "|"); class != "" && len(cells) > 2 {
			for _, name := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[1], -1) {
				listed[name[1]] = class
			}
		}
	}
	for path, s := range samples {
		name := strings.ReplaceAll(strings.TrimPrefix(strings.TrimPrefix(path, "TaskTemplate."), "ContainerSpec."), "[]", "")
		for listed[name] == "" && strings.Contains(name, ".") {
			name = name[:strings.LastIndexByte(name, '.')]
		}
		if used[name] = true; listed[name] != s.class {
			t.Errorf("the page lists %s as %q, want %q", path, listed[name], s.class)
		}
	}
	for name := range listed {
		if !used[name] {
			t.Errorf("the page lists %s, which is no field", name)
		}
	}
}
