package clusterhealth_test

import (
	"testing"

	"warden/api"
	"warden/clusterhealth"
)

// Of an evicted manager all secrets get new values, whatever was assigned to it.
func TestSeenBy(t *testing.T) {
	secrets := []*api.Secret{{Id: "2", Name: "b", CurrentVersion: 2}, {Id: "1", Name: "a", CurrentVersion: 3}, {Id: "3", Name: "c", CurrentVersion: 1}}
	show := func(evicted ...*api.RemoveNodeReply) (out string) {
		for _, s := range clusterhealth.SeenBy(evicted, secrets) {
			out += s.Secret.GetName()
			if s.Earlier {
				out += "?"
			} else if !s.Current() {
				out += "-"
			}
		}
		return out
	}
	worker := &api.RemoveNodeReply{Exposures: []*api.Exposure{{SecretId: "2", Version: 1}, {SecretId: "1", Version: 3}, {SecretId: "1", Version: 1}, {SecretId: "gone", Version: 1}}}
	other := &api.RemoveNodeReply{Exposures: []*api.Exposure{{SecretId: "2", Version: 2}}}
	for want, evicted := range map[string][]*api.RemoveNodeReply{
		"ab-": {worker}, "ab": {worker, other}, "b": {other}, "abc": {{AllSecrets: true}}, "": {{}},
		// it was created again since
		"c?": {{Exposures: []*api.Exposure{{SecretId: "gone", SecretName: "c", Version: 1}}}},
		"a-": {{OlderExposures: 1, Exposures: []*api.Exposure{{SecretId: "1", Version: 2}}}},
	} {
		if got := show(evicted...); got != want {
			t.Errorf("SeenBy = %q, want %q", got, want)
		}
	}
}
