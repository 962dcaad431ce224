package dockerclients

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"warden/test/bed"
)

// A tool that describes the cluster compares ForceRotate with the number that it has posted. The
// docker command has no flag for that number, so the test uses Docker's library.
func TestForceRotateComesBack(t *testing.T) {
	t.Parallel()
	m, dockerHost := startDaemon(bed.New(t), "m1")
	api, err := client.New(client.WithHost(dockerHost))
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	wantNumber := func(after string, err error, want uint64) swarm.Swarm {
		t.Helper()
		if err != nil {
			t.Fatalf("%s = %v", after, err)
		}
		got, err := api.SwarmInspect(t.Context(), client.SwarmInspectOptions{})
		if n := got.Swarm.Spec.CAConfig.ForceRotate; n != want || err != nil {
			t.Fatalf("ForceRotate after %s = %d, %v, want %d", after, n, err, want)
		}
		return got.Swarm
	}
	_, err = api.SwarmInit(t.Context(), client.SwarmInitOptions{AdvertiseAddr: m.IP, Spec: swarm.Spec{CAConfig: swarm.CAConfig{ForceRotate: 3}}})
	cluster := wantNumber("init", err, 3)
	cluster.Spec.CAConfig.ForceRotate = 9
	_, err = api.SwarmUpdate(t.Context(), client.SwarmUpdateOptions{Version: cluster.Version, Spec: cluster.Spec})
	wantNumber("update", err, 9)
}
