package fuzz_test

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"warden/api"
	"warden/dockerspec"
)

// FuzzDockerSwarm reads one body as each request about the cluster and its nodes.
func FuzzDockerSwarm(f *testing.F) {
	f.Add(`{"Role":"manager","Availability":"drain","Labels":{"warden.zone":"pci","a":""}}`)
	f.Add(`{"ListenAddr":"0.0.0.0:2377","DefaultAddrPool":["10.0.0.0/8",""],"SubnetSize":24,"Spec":{"CAConfig":{"SigningCAKey":"canary"}}}`)
	f.Add(`{"JoinToken":"canary","RemoteAddrs":["WDNTKN-canary",""]}`)
	f.Add(`{"CAConfig":{"ForceRotate":1,"NodeCertExpiry":-1,"ExternalCAs":[null]},"EncryptionConfig":{"AutoLockManagers":false}}`)
	f.Fuzz(func(t *testing.T, body string) {
		decodes := func(v any) bool { return json.Unmarshal([]byte(body), v) == nil }
		var all dockerspec.Findings
		if spec := new(swarm.NodeSpec); decodes(spec) {
			n := &api.Node{Zone: "default", Labels: map[string]string{"a": "1", "b": "2"}}
			r, findings := dockerspec.ParseNode(spec, n)
			all = append(all, findings...)
			maps.Copy(n.Labels, r.LabelsAdd)
			for _, name := range r.LabelsRemove {
				delete(n.Labels, name)
			}
			if delete(spec.Labels, dockerspec.ZoneLabel); !maps.Equal(n.Labels, spec.Labels) {
				t.Errorf("the node gets the labels %q, want %q", n.Labels, spec.Labels)
			}
		}
		if spec := new(dockerspec.SwarmSpec); decodes(spec) {
			update, _, findings := dockerspec.ParseSwarm(spec, &api.Cluster{Autolock: true})
			all = append(all, findings...)
			if update != nil && update.Autolock != nil && spec.EncryptionConfig.AutoLockManagers == nil {
				t.Errorf("autolock changes although the body does not name it")
			}
		}
		if request := new(swarm.InitRequest); decodes(request) {
			r, findings := dockerspec.ParseInit(request)
			all = append(all, findings...)
			if r.Availability == api.Availability_AVAILABILITY_ACTIVE && request.Availability == "" {
				t.Errorf("the manager takes tasks unasked")
			}
		}
		if request := new(swarm.JoinRequest); decodes(request) {
			_, findings := dockerspec.ParseJoin(request)
			all = append(all, findings...)
		}
		for _, finding := range all {
			quotes := finding.Field == "Role" || finding.Field == "Availability" || finding.Field == "Labels"
			if finding.Hint == "" || !quotes && strings.Contains(finding.String(), "canary") {
				t.Errorf("the finding %q lacks a way out, or quotes a secret", finding)
			}
		}
	})
}
