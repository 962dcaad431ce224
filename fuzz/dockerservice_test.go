package fuzz_test

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode"

	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/dockerspec"
	"warden/servicespec"
	"warden/taskspec"
)

// FuzzDockerService: each finding about a Docker spec names a field and is safe for a terminal. An
// accepted spec changes nothing if it is posted again, or if it is read and posted back.
func FuzzDockerService(f *testing.F) {
	for _, seed := range []string{
		`{}`,
		`{"name":"a","tasktemplate":{"containerspec":{"image":"host","secrets":[null],"args":["x"]}},"mode":{"replicatedjob":{"maxconcurrent":0,"totalcompletions":3}}}`,
		`{"Name":"a","Labels":{"warden.zone":"pci"},"TaskTemplate":{"ContainerSpec":{"Image":"docker.io/library/a","Init":true,"Env":["A","B={{.Node.ID}}"],"Hostname":"a{{.Task.Slot}}",
			"Command":["tini"],"StopSignal":"15","StopGracePeriod":0,"CapabilityAdd":["kill"],"Hosts":["::1 a b"],"DNSConfig":{"Nameservers":["10.0.0.1"]},
			"Ulimits":[{"Name":"core"}],"Sysctls":{"net.a.b":"1"},"Healthcheck":{"Test":["CMD","a"]},"Privileges":{"NoNewPrivileges":true,"Seccomp":{"Mode":"default"}},
			"Secrets":[{"SecretName":"s","File":{"Name":"/run/secrets/s","UID":"1","Mode":256}}],"Configs":[{"ConfigID":"c"}]}}}`,
		`{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"a","Mounts":[{"Source":"/a/","Target":"/a","ReadOnly":true,"BindOptions":{"ReadOnlyNonRecursive":true}},
			{"Type":"volume","Source":"vv","Target":"/v/","Consistency":"cached",
			"VolumeOptions":{"DriverConfig":{"Name":"local","Options":{"type":"nfs","device":":/a","o":"addr=nas,soft"}}}},
			{"Type":"tmpfs","Target":"/t","TmpfsOptions":{"Options":[["noexec"]]}}]}}}`,
		`{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"a"},"Networks":[{"Target":"n","Aliases":["a","A"]}],"LogDriver":{"Name":"local","Options":{"max-size":"1m","tag":"t"}},
			"RestartPolicy":{"Condition":"on-failure","Delay":5000000000},"Resources":{"Limits":{"Pids":-1},"Reservations":{"GenericResources":[{"DiscreteResourceSpec":{"Kind":"g","Value":1}}]}},
			"Placement":{"Constraints":["Node.Role == Worker"],"Preferences":[{"Spread":{"SpreadDescriptor":"node.id"}}],"Platforms":[{"OS":"linux"},{"Architecture":"x86_64"}]}},
			"UpdateConfig":{"MaxFailureRatio":0.1},"RollbackConfig":{"FailureAction":"rollback"},"EndpointSpec":{"Ports":[{"Name":"p","TargetPort":80},{"TargetPort":80,"PublishMode":"host"}]}}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		post := func(data []byte, current *api.ServiceSpec) (*api.ServiceSpec, error) {
			var posted swarm.ServiceSpec
			if err := json.Unmarshal(data, &posted); err != nil {
				return nil, err
			}
			spec, found := dockerspec.ParseService(&posted, current, dockerspec.Options{})
			for _, f := range found {
				if f.Field == "" || f.Text == "" || strings.ContainsFunc(f.String(), unicode.IsControl) {
					t.Fatalf("ParseService(%s) has the finding %q", data, f)
				}
			}
			if err := found.Err(""); err != nil {
				return nil, err
			}
			spec, _, err := servicespec.Complete(t.Context(), spec, servicespec.Options{Current: current})
			return spec, err
		}
		spec, err := post(data, nil)
		if err != nil {
			return
		}
		if err := taskspec.CheckDockerFields(spec.DockerFields); err != nil {
			t.Fatalf("the stored fields of %s: %v", data, err)
		}
		posts := [][]byte{data}
		for _, defaults := range []bool{false, true} {
			shown, err := json.Marshal(dockerspec.FormatServiceSpec(spec, defaults))
			if err != nil {
				t.Fatalf("showing %v: %v", spec, err)
			}
			posts = append(posts, shown)
		}
		for _, again := range posts {
			if got, err := post(again, spec); err != nil || !proto.Equal(got, spec) {
				t.Fatalf("after %s, posting %s = %v, %v, want %v", data, again, got, err, spec)
			}
		}
	})
}
