package zones

import (
	"context"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard/signer"
	"warden/test/guardtest"
	"warden/test/ptytest"
)

// refusingManagers name one address pool, and take no entry.
type refusingManagers struct {
	api.ControlClient
	pool   string
	onPush func()
}

func (m *refusingManagers) List(context.Context, *api.ListRequest, ...grpc.CallOption) (*api.ListReply, error) {
	return &api.ListReply{Objects: []*api.Object{{Of: &api.Object_Cluster{Cluster: &api.Cluster{AddressPools: []string{m.pool}}}}}}, nil
}

func (m *refusingManagers) ReadCharter(context.Context, *api.ReadCharterRequest, ...grpc.CallOption) (*api.ReadCharterReply, error) {
	return &api.ReadCharterReply{}, nil
}

func (m *refusingManagers) PushCharter(context.Context, *api.PushCharterRequest, ...grpc.CallOption) (*api.CharterProgress, error) {
	m.onPush()
	return nil, warden.Errorf(warden.CodeNoLeader, "", "there is no leader")
}

// foundZone starts a charter in a new folder, with the pool that the managers name.
func foundZone(t *testing.T, m *refusingManagers) (*cli.Run, *signer.Zone, error) {
	c := &cli.Run{Context: "default", Console: ui.Console{Stderr: io.Discard},
		Signing: cli.Signing{Dir: t.TempDir(), KeyPath: guardtest.KeyFile(t, "alice")}}
	z, err := signer.OpenZone(c.Signing.Dir, "pci")
	if err != nil {
		t.Fatal(err)
	}
	f := &founding{c: c, keyOut: filepath.Join(t.TempDir(), "pci.key")}
	return c, z, f.start(t.Context(), &cli.Daemon{Control: m}, z, c.Signing.Dir)
}

func TestManagersNameOnlyPrivatePools(t *testing.T) {
	for pool, want := range map[string]warden.Code{"10.192.0.0/12": "", "10.0.0.0/7": warden.CodeDenied, "203.0.113.0/24": warden.CodeDenied,
		"x": warden.CodeDenied} {
		if _, _, err := foundZone(t, &refusingManagers{pool: pool}); warden.CodeOf(err) != want {
			t.Errorf("zone guard with the pool %s = %v, want code %q", pool, err, want)
		}
	}
}

func TestAnEntryIsConfirmedAndStoredBeforeItIsPushed(t *testing.T) {
	m := &refusingManagers{pool: "10.0.0.0/8"}
	c, z, err := foundZone(t, m)
	if err != nil {
		t.Fatal(err)
	}
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	c.SignFlags(cmd)
	c.Timeout = time.Hour
	ctx, cancel := c.WithTimeout(cmd)
	defer cancel()
	user, program := ptytest.Open(t)
	sign := func(answer string) error {
		c.Stdin, c.Stderr = program, clitest.QuestionWatch(func() {
			if _, runs := ctx.Deadline(); runs {
				t.Error("--timeout runs during the question")
			}
			io.WriteString(user, answer+"\n")
		})
		draft := z.Charter().Draft()
		draft.AddNetwork(&api.NetworkLine{Name: "back"})
		_, err := signing.Sign(ctx, c, &cli.Daemon{Control: m}, z, draft)
		return err
	}
	m.onPush = func() {
		if stored, err := signer.OpenZone(c.Signing.Dir, "pci"); err != nil || stored.Charter().Length() != 2 {
			t.Errorf("a manager is called before the folder has the entry: %v", err)
		}
	}
	c.Signing.Propose = filepath.Join(t.TempDir(), "change")
	err = sign("y")
	if p, _ := signing.ReadProposal(c.Signing.Propose); p == nil || len(p.Entry.Signatures) > 0 {
		t.Errorf("sign(--propose with a threshold of 1) = %v and wrote %v, want an entry without signatures", err, p)
	}
	c.Signing.Propose = ""
	if err := sign(""); warden.CodeOf(err) != warden.CodeDenied || z.Charter().Length() != 1 {
		t.Errorf("sign(Enter) = %v, want a refusal and no entry", err)
	}
	if err := sign("Y"); !strings.Contains(warden.HintOf(err), "zone push pci") {
		t.Errorf("sign(yes) = %v with the hint %q, want a hint that names zone push", err, warden.HintOf(err))
	}
}
