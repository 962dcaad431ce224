package ca

import (
	"context"
	"io"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/test/testcluster"
)

// TestRotationWarnsOfAChainWithPSS gives --ca-cert a root whose own CA has signed with RSA-PSS.
func TestRotationWarnsOfAChainWithPSS(t *testing.T) {
	testcluster.Need(t, "openssl")
	t.Chdir(t.TempDir())
	const script = `set -e
		openssl req -x509 -subj /CN=top -newkey rsa:2048 -nodes -keyout top.key -out top.pem
		openssl genpkey -algorithm ed25519 -out root.key
		for salt in max digest; do
			openssl req -x509 -subj /CN=root -key root.key -CA top.pem -CAkey top.key -out $salt.pem \
				-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:$salt
			cat $salt.pem top.pem >$salt-chain.pem
		done`
	if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatalf("making the CAs: %v\n%s", err, out)
	}
	for file, want := range map[string]struct {
		warns bool
		above int
	}{
		"max-chain.pem":    {warns: true},
		"max.pem":          {}, // The file has no higher CA to ignore.
		"digest-chain.pem": {above: 1},
	} {
		var said strings.Builder
		c := &cli.Run{Console: ui.Console{Stderr: &said}}
		r := &rotation{c: c, files: KeyFiles{C: c}, caCert: file, caKey: "root.key"}
		err := r.readCA(t.Context())
		warns := strings.Contains(said.String(), "ignores the higher CAs in "+file) && strings.Contains(said.String(), "rsa_pss_saltlen:digest")
		if above := len(r.request.RootChain.GetCerts()); err != nil || warns != want.warns || above != want.above {
			t.Errorf("readCA(%s) = %v with %d higher CAs and the output %q, want %+v", file, err, above, &said, want)
		}
	}
}

// stuckRotation is a cluster whose rotation waits for a node that is down, and for a restart.
type stuckRotation struct{ api.ControlClient }

func (stuckRotation) IdentityStatus(context.Context, *api.IdentityStatusRequest, ...grpc.CallOption) (*api.IdentityStatusReply, error) {
	return &api.IdentityStatusReply{Ca: &api.WorkloadCA{Rotation: &api.IdentityRotation{}},
		LateNodes: []*api.LateNode{{Hostname: "w1", Down: true}},
		Services:  []*api.ServiceIdentity{{Name: "etcd", Awaited: 2, Exposed: 2, Obstacle: "etcd.1 is unhealthy"}, {Name: "cache", BundleUnread: 1}}}, nil
}

func TestRotateNamesTheLateNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var notes strings.Builder
		c := cli.New(nil, io.Discard, &notes)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := followIdentityRotation(ctx, c, &cli.Daemon{Control: stuckRotation{}}, false)
		if warden.CodeOf(err) != warden.CodeTimeout || !strings.Contains(err.Error(), "w1 (down)") ||
			strings.Count(notes.String(), "w1 (down)") != 1 {
			t.Errorf("followIdentityRotation = %v after %q, want a timeout and one note that name the node", err, &notes)
		}
		for _, want := range []string{"restarts of etcd (held up: etcd.1 is unhealthy)", "have not read the new bundle: cache"} {
			if !strings.Contains(notes.String(), want) {
				t.Errorf("followIdentityRotation says %q, want %q", &notes, want)
			}
		}
	})
}

func TestRestartStopsWaitingWhenItIsHeldUpOrOvertaken(t *testing.T) {
	for asked, want := range map[uint64]warden.Code{0: warden.CodeUnavailable, 1: warden.CodeConflict} {
		synctest.Test(t, func(t *testing.T) {
			err := awaitOldTasks(t.Context(), &cli.Daemon{Control: stuckRotation{}}, map[string]string{"": "etcd"}, asked)
			if warden.CodeOf(err) != want {
				t.Errorf("awaitOldTasks(%d) = %v, want %s", asked, err, want)
			}
		})
	}
}
