package dockerspec_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

var (
	firstNode, secondNode = strings.Repeat("a", warden.IDLength), strings.Repeat("b", warden.IDLength)

	containerOptions = dockerspec.ContainerOptions{
		Nodes: func() ([]*api.Node, error) {
			return []*api.Node{
				{Id: firstNode, Zone: "default", Labels: map[string]string{"both": "1"}, Description: &api.NodeDescription{EngineLabels: map[string]string{"both": "2", "rack": "7", "architecture": "arm64"}}},
				{Id: secondNode, Zone: "pci", Labels: map[string]string{"rack": "1"}},
			}, nil
		},
		Find: func(ref string) (*api.Service, *api.Task, error) {
			run := &api.Service{Spec: &api.ServiceSpec{Name: "db", Run: &api.Run{}}}
			task := &api.Task{NodeId: firstNode, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}}
			switch ref {
			case "node1/db":
				return run, task, nil
			case "ended":
				task.Status.State = api.TaskState_TASK_COMPLETE
				return run, task, nil
			case "web.1":
				return &api.Service{Spec: &api.ServiceSpec{Name: "web"}}, task, nil
			case "ab":
				return nil, nil, errors.New("multiple IDs")
			}
			return nil, nil, nil
		}}
)

// parseContainer parses a request that has an image and these members.
func parseContainer(t *testing.T, members string) (*api.ServiceSpec, dockerspec.Findings) {
	t.Helper()
	var req container.CreateRequest
	if err := json.Unmarshal([]byte(`{"Image":"app",`+members+`}`), &req); err != nil {
		t.Fatalf("%s: %v", members, err)
	}
	return dockerspec.ParseContainer("/my_app.1", &req, containerOptions)
}

func TestDefaultsOfClientsAskForNothing(t *testing.T) {
	plain, _ := parseContainer(t, `"Cmd":null`)
	if plain.Name != "my_app.1" || plain.Replicas != 1 || !plain.Run.GetStopped() || plain.Task.Restart != api.RestartCondition_RESTART_NONE {
		t.Errorf("a plain container = %v", plain)
	}
	for client, members := range map[string]string{
		"docker": `"Env":[],"Volumes":{},"Labels":{},"OnBuild":null,"HostConfig":{"LogConfig":{"Type":"","Config":{}},"NetworkMode":"default","PortBindings":{},
			"RestartPolicy":{"Name":"no","MaximumRetryCount":0},"ConsoleSize":[0,0],"Dns":[],"DnsOptions":[],"DnsSearch":[],"BlkioWeightDevice":[],"BlkioDeviceReadBps":[],
			"Devices":[],"MemorySwappiness":-1,"OomKillDisable":false,"PidsLimit":0,"Ulimits":[],"MaskedPaths":null},
			"NetworkingConfig":{"EndpointsConfig":{"default":{"IPAMConfig":null,"Gateway":"","IPAddress":"","MacAddress":"","DNSNames":null}}}`,
		"python":   `"Hostname":null,"User":null,"NetworkDisabled":false,"HostConfig":{"NetworkMode":"default"},"NetworkingConfig":null,"StopTimeout":null`,
		"explicit": `"HostConfig":{"IpcMode":"private","CgroupnsMode":"private","ShmSize":67108864,"OomKillDisable":false}`,
	} {
		if spec, found := parseContainer(t, members); len(found) > 0 || !proto.Equal(spec, plain) {
			t.Errorf("the defaults of %s = %v, %v; want %v", client, spec, found, plain)
		}
	}
}

// askFor gives a field a value that asks for something.
func askFor(v reflect.Value) {
	switch p := v.Addr().Interface().(type) {
	case *netip.Addr:
		*p = netip.MustParseAddr("192.0.2.1")
		return
	case *network.Port:
		*p = network.MustParsePort("80")
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		askFor(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			askFor(v.Index(i))
		}
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		askFor(key)
		askFor(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.Struct:
		for _, field := range v.Fields() {
			askFor(field)
		}
	default:
		v.Set(reflect.ValueOf(7).Convert(v.Type()))
	}
}

func TestNoFieldOfAContainerIsDropped(t *testing.T) {
	idle := []string{"StdinOnce"} // It only qualifies OpenStdin.
	request := func() (*container.CreateRequest, []any) {
		c, h, e := &container.Config{Image: "app"}, &container.HostConfig{NetworkMode: "back"}, &network.EndpointSettings{}
		return &container.CreateRequest{Config: c, HostConfig: h, NetworkingConfig: &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{"back": e}}}, []any{c, h, e}
	}
	req, parts := request()
	plain, found := dockerspec.ParseContainer("", req, containerOptions)
	if len(found) > 0 {
		t.Fatal(found)
	}
	for i, part := range parts {
		for _, field := range reflect.VisibleFields(reflect.TypeOf(part).Elem()) {
			if field.Anonymous || slices.Contains(idle, field.Name) {
				continue
			}
			req, parts := request()
			askFor(reflect.ValueOf(parts[i]).Elem().FieldByIndex(field.Index))
			if spec, found := dockerspec.ParseContainer("", req, containerOptions); len(found) == 0 && proto.Equal(spec, plain) {
				t.Errorf("%T.%s is neither honoured nor refused", part, field.Name)
			}
		}
	}
}

// Each row has settings of a Docker container, and the fields of the service spec that they become.
func TestContainerSettings(t *testing.T) {
	for members, want := range map[string]string{
		`"OpenStdin":true,"StdinOnce":true`:                                          `task{container{stdin:STDIN_ONCE}}`,
		`"OpenStdin":true`:                                                           `task{container{stdin:STDIN_OPEN}}`,
		`"Entrypoint":[""],"Cmd":["ls","-l"]`:                                        `task{container{entrypoint:["ls","-l"]}}`,
		`"Env":["A={{.Foo}}","B=1"]`:                                                 `task{env:["A={{.Foo}}","B=1"]}`,
		`"Labels":{"warden.zone":"pci","a":"b"}`:                                     `task{zone:"pci" labels{key:"a" value:"b"}}`,
		`"NetworkDisabled":true`:                                                     `task{network{mode:NETWORK_MODE_NONE}}`,
		`"HostConfig":{"AutoRemove":true}`:                                           `run{auto_remove:true}`,
		`"HostConfig":{"ExtraHosts":["db:fd00::1"]}`:                                 `task{container{hosts{name:"db" address:"fd00::1"}}}`,
		`"HostConfig":{"CpuQuota":50000,"Memory":67108864,"MemorySwap":67108864}`:    `task{resources{limit_nano_cpus:500000000 limit_memory_bytes:67108864}}`,
		`"HostConfig":{"RestartPolicy":{"Name":"on-failure","MaximumRetryCount":3}}`: `task{restart:RESTART_ON_FAILURE restart_attempts_max:3}`,
		`"HostConfig":{"SecurityOpt":["no-new-privileges:true"]}`:                    `task{container{no_new_privileges:true}}`,
		`"HostConfig":{"ShmSize":1073741824}`:                                        `task{mounts{type:MOUNT_TYPE_TMPFS target:"/dev/shm" tmpfs_size_bytes:1073741824}}`,
		`"HostConfig":{"Tmpfs":{"/t":"ro,noexec,size=1m,mode=700"}}`:                 `task{mounts{type:MOUNT_TYPE_TMPFS target:"/t" read_only:true tmpfs_size_bytes:1048576 tmpfs_mode:448}}`,
		`"HostConfig":{"Tmpfs":{"/t":"uid=1009,gid=1010"}}`: `
			task{mounts{type:MOUNT_TYPE_TMPFS target:"/t" tmpfs_uid:1009 tmpfs_gid:1010}}`,
		`"HostConfig":{"PortBindings":{"80/tcp":[{"HostPort":"8000-8010"}]}}`: `
			ports{protocol:PROTOCOL_TCP target:80 mode:PUBLISH_HOST choose_from:8000 choose_to:8010}`,
		`"Volumes":{"/a":{},"/b/":{}},"HostConfig":{"Binds":["/srv:/b:ro","vol:/c:nocopy"]}`: `task{mounts{type:MOUNT_TYPE_BIND source:"/srv" target:"/b" read_only:true}
			mounts{type:MOUNT_TYPE_VOLUME source:"vol" target:"/c" no_copy:true} mounts{type:MOUNT_TYPE_VOLUME target:"/a"}}`,
		`"ExposedPorts":{"53/udp":{},"80/tcp":{}},"HostConfig":{"PublishAllPorts":true,"PortBindings":{"80/tcp":[{"HostIp":"0.0.0.0","HostPort":"8080"}]}}`: `task{container{report_exposed:true}}
			ports{protocol:PROTOCOL_TCP target:80 published:8080 mode:PUBLISH_HOST} ports{protocol:PROTOCOL_UDP target:53 mode:PUBLISH_HOST}`,
		`"HostConfig":{"NetworkMode":"back"},"NetworkingConfig":{"EndpointsConfig":{"back":{"Aliases":["db"]}}}`: `task{network{mode:NETWORK_MODE_OWN networks{network_name:"back" aliases:"db"}}}`,

		`"Env":["constraint:storage==ssd","A=constraint:x","constraint:disk=big"]`: `task{env:"A=constraint:x" constraints:["node.labels.storage==ssd","node.labels.disk==big"]}`,
		`"Env":["constraint:node!=n1","constraint:node==` + firstNode + `"]`:       `task{constraints:["node.hostname!=n1","node.id==` + firstNode + `"]}`,
		`"Env":["constraint:engine.labels.rack==7","constraint:both==2"]`:          `task{constraints:["engine.labels.rack==7","node.labels.both==2"]}`,
		`"Env":["constraint:new!=2"]`:                                              `task{constraints:["node.labels.new!=2","engine.labels.new!=2"]}`,
		`"Env":["constraint:architecture!=arm64"]`:                                 `task{constraints:"node.platform.arch!=arm64"}`,
		`"Env":["constraint:node==` + secondNode + `"]`:                            `task{constraints:"node.id==` + secondNode + `"}`,
		`"Env":["constraint:both!=2"]`:                                             `task{constraints:["node.labels.both!=2","engine.labels.both!=2"]}`,
		`"Env":["constraint:ostype==linux","constraint:node.role==worker"]`:        `task{constraints:["node.platform.os==linux","node.role==worker"]}`,
		`"Env":["affinity:container==node1/db","affinity:tier!=cache"]`:            `placement{affinities:"service==db" anti_affinities:"container.labels.tier==cache"}`,
		`"Env":["affinity:container!=n/later"]`:                                    `placement{anti_affinities:"service==later"}`,
		`"Env":["affinity:container=ended"]`:                                       `task{constraints:"node.id==` + firstNode + `"}`,
		`"Env":["affinity:container!=web.1"]`:                                      `task{constraints:"node.id!=` + firstNode + `"}`,
	} {
		expected, _ := parseContainer(t, `"Cmd":null`)
		var change api.ServiceSpec
		if err := prototext.Unmarshal([]byte(want), &change); err != nil {
			t.Fatal(err)
		}
		proto.Merge(expected, &change)
		spec, found := parseContainer(t, members)
		if spec.DockerFields, expected.DockerFields = nil, nil; len(found) > 0 || !proto.Equal(spec, expected) {
			t.Errorf("ParseContainer(%s) = %v, %v; want %v", members, spec, found, expected)
		}
	}
}

func TestAConstraintOnAReportedLabelWarns(t *testing.T) {
	spec, found := parseContainer(t, `"Env":["constraint:rack==7"]`)
	if got := fmt.Sprint(spec.Task.Constraints, found.Err(""), found.Warnings()); !strings.HasPrefix(got, "[engine.labels.rack==7] <nil>") || !strings.Contains(got, "reports the label itself") {
		t.Errorf("constraint:rack==7 gives %s, want the engine label and a warning", got)
	}
}

func TestContainerRefusalsNameTheFlag(t *testing.T) {
	for members, want := range map[string]string{
		`"HostConfig":{"Privileged":true}`:                                    "--privileged (HostConfig.Privileged): a privileged container",
		`"HostConfig":{"PidMode":"host"}`:                                     "--pid ",
		`"HostConfig":{"Devices":[{"PathOnHost":"/dev/kvm"}]}`:                "--device ",
		`"HostConfig":{"CgroupnsMode":"host"}`:                                "--cgroupns ",
		`"HostConfig":{"Umask":0}`:                                            "--umask ",
		`"HostConfig":{"SecurityOpt":["seccomp=unconfined"]}`:                 "--security-opt: ",
		`"HostConfig":{"MaskedPaths":[]}`:                                     "systempaths",
		`"HostConfig":{"NetworkMode":"container:db"}`:                         "--network: ",
		`"HostConfig":{"PortBindings":{"80/tcp":[{"HostIp":"127.0.0.1"}]}}`:   `cannot be limited to "127.0.0.1"`,
		`"HostConfig":{"PortBindings":{"80/tcp":[{"HostIp":"::"}]}}`:          `cannot be limited to "::"`,
		`"HostConfig":{"PortBindings":{"80/tcp":[{"HostPort":"90-80"}]}}`:     "name one port",
		`"HostConfig":{"PortBindings":{"80/sctp":[{}]}}`:                      "--publish: ",
		`"HostConfig":{"Binds":["/a:/b:rshared"]}`:                            `the mount at "/b": `,
		`"HostConfig":{"Binds":["/a:/b:ro,rw"]}`:                              "contradict",
		`"HostConfig":{"Binds":["/a:/b:readonly"]}`:                           "not an option",
		`"HostConfig":{"Tmpfs":{"/t":"exec"}}`:                                "--tmpfs ",
		`"HostConfig":{"Tmpfs":{"/t":"mode=0"}}`:                              "--tmpfs ",
		`"HostConfig":{"Memory":-1}`:                                          "--memory: ",
		`"HostConfig":{"AutoRemove":true,"RestartPolicy":{"Name":"always"}}`:  "--restart: ",
		`"Labels":{"Warden.Zone":"pci"}`:                                      "--label: ",
		`"Env":["=x"]`:                                                        "--env: ",
		`"Env":["constraint:storage"]`:                                        "not a comparison",
		`"Env":["constraint:storage==~ssd"]`:                                  "leave out the ~",
		`"Env":["constraint:node==/n[12]/"]`:                                  "no patterns",
		`"Env":["constraint:region!=us*"]`:                                    "no patterns",
		`"Env":["constraint:kernelversion==6"]`:                               "do not report",
		`"Env":["constraint:warden.zone==pci"]`:                               "--label warden.zone",
		`"Env":["affinity:image==redis"]`:                                     "which images",
		`"Env":["affinity:container==nobody"]`:                                "no such container",
		`"Env":["affinity:container!=ab"]`:                                    "multiple IDs",
		`"Labels":{"com.docker.swarm.constraints":"[\"node.role==nobody\"]"}`: "-e constraint: ",
	} {
		if _, found := parseContainer(t, members); !strings.Contains(fmt.Sprint(found.Err("")), want) {
			t.Errorf("ParseContainer(%s) = %v, want a refusal with %q", members, found, want)
		}
	}
	if _, found := dockerspec.ParseContainer("app_", &container.CreateRequest{}, containerOptions); len(found) != 2 {
		t.Errorf("a bad name and no image give %v, want two refusals", found)
	}
}

// A tool that copies a container posts what it has inspected.
func TestAnInspectedContainerCanBeCreatedAgain(t *testing.T) {
	spec, found := parseContainer(t, `"Tty":true,"OpenStdin":true,"AttachStdout":true,"Cmd":["sh"],"Env":["A=1"],"StopTimeout":3,"Labels":{"warden.zone":"pci"},
		"ExposedPorts":{"80/tcp":{},"81/udp":{}},"HostConfig":{"ConsoleSize":[24,80],"NetworkMode":"back","Binds":["vol:/v:ro"],"Memory":67108864,"PidsLimit":9,"Init":true,
		"LogConfig":{"Type":"json-file"},"RestartPolicy":{"Name":"unless-stopped"},"PortBindings":{"80/tcp":[{}]},"Dns":["192.0.2.1"],"ExtraHosts":["a:192.0.2.2"],"CapAdd":["NET_RAW"]}`)
	pinned := api.Clone(spec)
	pinned.Task.Image += "@sha256:" + strings.Repeat("0", 64)
	shown := dockerspec.Container{Service: &api.Service{Spec: pinned}}.Inspect()
	again, more := dockerspec.ParseContainer(shown.Name, &container.CreateRequest{Config: shown.Config, HostConfig: shown.HostConfig}, containerOptions)
	if len(found)+len(more) > 0 || !proto.Equal(again, spec) {
		t.Errorf("the copy = %v, %v, %v; want %v", again, found, more, spec)
	}
	if size := dockerspec.ConsoleSize(spec); size.GetRows() != 24 || size.GetColumns() != 80 {
		t.Errorf("ConsoleSize = %v, want 24 by 80", size)
	}
}

// A client that does not know docker_fields can change a mount and leave its stored text.
func TestAChangedMountIsNotShownAsItWasTyped(t *testing.T) {
	const tmpfs, bind = `"Tmpfs":{"/t":"gid=8,uid=7"}`, `"Binds":["/srv:/a:rslave"]`
	for _, c := range []struct {
		posted string
		change func(*api.Mount)
	}{
		{tmpfs, func(m *api.Mount) { m.TmpfsUid++ }},
		{tmpfs, func(m *api.Mount) { m.TmpfsGid++ }},
		{bind, func(m *api.Mount) { m.Propagation = "" }},
	} {
		spec, _ := parseContainer(t, `"HostConfig":{`+c.posted+`}`)
		shown := dockerspec.Container{Service: &api.Service{Spec: spec}}
		before := shown.Inspect().HostConfig.Mounts
		c.change(spec.Task.Mounts[0])
		if after := shown.Inspect().HostConfig.Mounts; len(before) != 0 || len(after) != 1 {
			t.Errorf("Mounts of %s = %v, and %v after a change, want only the changed mount there", c.posted, before, after)
		}
	}
}

func TestStatusOfContainers(t *testing.T) {
	const minute = `60000000000`
	for task, want := range map[string]string{
		`status{state:TASK_PENDING}`: "Created",
		`status{state:TASK_PENDING} start_after_ns:1 meta{created_ns:` + minute + `}`:              "Restarting (9) 4 minutes ago",
		`status{state:TASK_STARTING health:HEALTH_STARTING} states{state:TASK_STARTING time_ns:1}`: "Up 4 minutes (health: starting)",
		`status{state:TASK_RUNNING} running_ns:` + minute:                                          "Up 4 minutes",
		`status{state:TASK_COMPLETE time_ns:` + minute + `}`:                                       "Exited (0) 4 minutes ago",
		`status{state:TASK_FAILED exit_code:3 time_ns:` + minute + `}`:                             "Exited (3) 4 minutes ago",
		`status{state:TASK_REJECTED time_ns:` + minute + `}`:                                       "Exited (128) 4 minutes ago",
		`status{state:TASK_ORPHANED time_ns:` + minute + `} running_ns:1`:                          "Exited (255) 4 minutes ago",
	} {
		c := dockerspec.Container{Service: &api.Service{Spec: &api.ServiceSpec{Run: &api.Run{}}}, Task: &api.Task{}, Previous: &api.Task{Status: &api.TaskStatus{ExitCode: 9}}}
		if err := prototext.Unmarshal([]byte(task), c.Task); err != nil {
			t.Fatal(err)
		}
		if got := c.Summary(time.Unix(300, 0)).Status; got != want {
			t.Errorf("the status of %s = %q, want %q", task, got, want)
		}
	}
}

// A client that does not know docker_fields can change a task and leave the stored echo.
func TestAChangedTaskIsNotShownAsItWasPosted(t *testing.T) {
	spec, _ := parseContainer(t, `"HostConfig":{"CpuQuota":50000,"SecurityOpt":["no-new-privileges:true"]}`)
	spec.Task.Resources.LimitNanoCpus, spec.Task.Container.NoNewPrivileges = 2e9, false
	h := dockerspec.Container{Service: &api.Service{Spec: spec}}.Inspect().HostConfig
	if h.CPUQuota != 0 || h.NanoCPUs != 2e9 || len(h.SecurityOpt) > 0 {
		t.Errorf("CpuQuota, NanoCpus, SecurityOpt = %d, %d, %v, want the settings of the task", h.CPUQuota, h.NanoCPUs, h.SecurityOpt)
	}
}
