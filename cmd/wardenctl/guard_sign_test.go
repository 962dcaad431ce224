package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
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
func foundZone(t *testing.T, m *refusingManagers) (*cli, *signer.Zone, error) {
	c := &cli{context: "default", console: console{stderr: io.Discard}, signing: signing{dir: t.TempDir(), keyPath: guardtest.KeyFile(t, "alice")}}
	z, err := signer.OpenZone(c.signing.dir, "pci")
	if err != nil {
		t.Fatal(err)
	}
	f := &founding{c: c, keyOut: filepath.Join(t.TempDir(), "pci.key")}
	return c, z, f.start(t.Context(), &daemon{control: m}, z, c.signing.dir)
}

func TestManagersNameOnlyPrivatePools(t *testing.T) {
	for pool, want := range map[string]warden.Code{"10.192.0.0/12": "", "10.0.0.0/7": warden.CodeDenied, "203.0.113.0/24": warden.CodeDenied, "x": warden.CodeDenied} {
		if _, _, err := foundZone(t, &refusingManagers{pool: pool}); warden.CodeOf(err) != want {
			t.Errorf("zone guard with the pool %s = %v, want code %q", pool, err, want)
		}
	}
}

// questionWatch is a standard error that calls asked at each question.
type questionWatch struct{ asked func() }

func (w questionWatch) Write(p []byte) (int, error) {
	if bytes.HasSuffix(p, []byte("[y/N] ")) {
		w.asked()
	}
	return len(p), nil
}

func TestAnEntryIsConfirmedAndStoredBeforeItIsPushed(t *testing.T) {
	m := &refusingManagers{pool: "10.0.0.0/8"}
	c, z, err := foundZone(t, m)
	if err != nil {
		t.Fatal(err)
	}
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	c.signFlags(cmd)
	c.timeout = time.Hour
	ctx, cancel := c.withTimeout(cmd)
	defer cancel()
	user, program := ptytest.Open(t)
	sign := func(answer string) error {
		c.stdin, c.stderr = program, questionWatch{func() {
			if _, runs := ctx.Deadline(); runs {
				t.Error("--timeout runs during the question")
			}
			io.WriteString(user, answer+"\n")
		}}
		draft := z.Charter().Draft()
		draft.AddNetwork(&api.NetworkLine{Name: "back"})
		_, err := c.sign(ctx, &daemon{control: m}, z, draft)
		return err
	}
	m.onPush = func() {
		if stored, err := signer.OpenZone(c.signing.dir, "pci"); err != nil || stored.Charter().Length() != 2 {
			t.Errorf("a manager is called before the folder has the entry: %v", err)
		}
	}
	c.signing.propose = filepath.Join(t.TempDir(), "change")
	err = sign("y")
	if p, _ := readProposal(c.signing.propose); p == nil || len(p.Entry.Signatures) > 0 {
		t.Errorf("sign(--propose with a threshold of 1) = %v and wrote %v, want an entry without signatures", err, p)
	}
	c.signing.propose = ""
	if err := sign(""); warden.CodeOf(err) != warden.CodeDenied || z.Charter().Length() != 1 {
		t.Errorf("sign(Enter) = %v, want a refusal and no entry", err)
	}
	if err := sign("Y"); !strings.Contains(warden.HintOf(err), "zone push pci") {
		t.Errorf("sign(yes) = %v with the hint %q, want a hint that names zone push", err, warden.HintOf(err))
	}
}

func TestAPauseMovesTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cmd, start := &cli{timeout: time.Minute}, &cobra.Command{}, time.Now()
		cmd.SetContext(t.Context())
		c.signFlags(cmd)
		ctx, cancel := c.withTimeout(cmd)
		defer cancel()
		derived, stop := context.WithCancel(ctx)
		defer stop()
		time.Sleep(time.Second)
		resume := c.signing.deadline.pause()
		time.Sleep(time.Hour)
		resume()
		<-derived.Done()
		if at, _ := ctx.Deadline(); time.Since(start) != 61*time.Minute || !at.Equal(time.Now()) || derived.Err() != context.DeadlineExceeded {
			t.Errorf("the context ended after %s with %v, want its deadline after 61 minutes", time.Since(start), derived.Err())
		}
	})
}

func TestTheZoneKeyStaysOutOfTheFolder(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.Symlink(dir, "link"); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]warden.Code{"charters.key": "", "link": warden.CodeExists, "charters/k": warden.CodeUsage, dir + "/link/charters/pci/k": warden.CodeUsage} {
		if err := checkNewKeyFile(path, "charters"); warden.CodeOf(err) != want {
			t.Errorf("checkNewKeyFile(%s) = %v, want code %q", path, err, want)
		}
	}
}
