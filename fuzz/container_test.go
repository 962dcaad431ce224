package fuzz_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/servicespec"
	"warden/taskspec"
)

// FuzzParseContainer: a create request that is accepted gives a valid task, which can be shown.
func FuzzParseContainer(f *testing.F) {
	for _, members := range []string{
		`"Env":["constraint:storage==ssd","constraint:node!=a","affinity:container!=n/db","affinity:a=b","A=1"],"Entrypoint":[""],"Cmd":["ls"]`,
		`"Volumes":{"/a":{}},"HostConfig":{"Binds":["/srv:/b:ro,z","data:/c:nocopy"],"Tmpfs":{"/t":"size=1m,mode=700"},"SecurityOpt":["no-new-privileges"]}`,
		`"ExposedPorts":{"53/udp":{}},"HostConfig":{"PortBindings":{"80/tcp":[{"HostPort":"8080"}]},"CpuQuota":50000,"ConsoleSize":[24,80],"ExtraHosts":["a:::1"]}`,
		`"HostConfig":{"NetworkMode":"back","Ulimits":[null]},"NetworkingConfig":{"EndpointsConfig":{"back":null}}`,
	} {
		f.Add("/web", "linux/amd64", []byte(`{"Image":"app",`+members+`}`))
	}
	f.Fuzz(func(t *testing.T, name, platform string, body []byte) {
		var req container.CreateRequest
		if json.Unmarshal(body, &req) != nil {
			return
		}
		spec, found := dockerspec.ParseContainer(name, &req, dockerspec.ContainerOptions{Platform: platform})
		if found.Err("") != nil {
			return
		}
		spec, _, err := servicespec.Complete(t.Context(), spec, servicespec.Options{})
		if err == nil {
			err = taskspec.Check(spec.Task.Values(warden.ApplyVersion))
		}
		if err != nil {
			t.Fatalf("%s gives %v", body, err)
		}
		c := dockerspec.Container{Service: &api.Service{Spec: spec}}
		if _, err := json.Marshal([]any{c.Inspect(), c.Summary(time.Now())}); err != nil {
			t.Fatalf("showing %s: %v", body, err)
		}
	})
}
