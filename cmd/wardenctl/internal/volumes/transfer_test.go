package volumes

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/cmd/wardenctl/internal/backup"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard/signer"
	"warden/test/guardtest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestBackupReplacesOnlyABackupOfAVolume(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for stanza, want := range map[string]bool{"warden-volume v1": true, "warden-backup v1": false, "scrypt c2FsdA 18": false,
		"X25519 c2hhcmUgb2YgYSBrZXk": false} {
		if err := os.WriteFile(path, []byte(backupkey.AgeMagic+"-> "+stanza+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := backup.CheckTarget(cli.New(nil, io.Discard, io.Discard), path, "a volume", isVolumeBackup); (err == nil) != want {
			t.Errorf("CheckTarget(an age file with the stanza %q) = %v, want it replaced: %v", stanza, err, want)
		}
	}
}

// ended is a stream that its manager has ended without an error.
type ended struct{}

func (ended) Recv() (*api.TransferOutput, error) { return nil, io.EOF }

func TestGuardedMoveNeedsReceipts(t *testing.T) {
	move := newTransfer(cli.New(nil, io.Discard, io.Discard))
	move.d, move.progress = &cli.Daemon{}, ui.NewByteProgress(io.Discard, "Copied", true)
	for zone, want := range map[*signer.Zone]warden.Code{nil: "", {}: warden.CodeUnauthentic} {
		move.zone = zone
		if err := move.followMove(ended{}, []string{"data"}); warden.CodeOf(err) != want {
			t.Errorf("followMove(no receipt, guarded: %v) = %v, want the code %q", zone != nil, err, want)
		}
	}
}

// After a drain, each volume in the host's signed list must have moved, unless a signed order binds
// it to the host. The managers' list can neither hide a volume nor excuse it.
func TestVolumesThatADrainLeavesBehind(t *testing.T) {
	z := guardtest.New(t, "pci")
	for service, source := range map[string]string{"db": "data", "agent-of-db": "data", "agent": "state",
		"cache": "cache-{{.Task.Slot}}-{{.Node.Hostname}}-{{.Node.Platform.OS}}"} {
		spec := z.Spec(service, "true")
		spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: source, Target: "/data"}}
		if spec.Task.Templates = service == "cache"; strings.HasPrefix(service, "agent") {
			spec.Mode, spec.Replicas = api.ServiceMode_SERVICE_MODE_GLOBAL, 0
		}
		z.Order(spec)
	}
	host := &api.NodeStatement{NodeId: warden.NewID(), Hostname: "w1", Os: "linux",
		Volumes: []string{"cache-2-w1-linux", "data", "hidden", "moved", "state"}}
	listed := []*api.Volume{{Name: "cache-2-w1-linux", Slot: 2}, {Name: "data", Zone: "former", ServiceName: "agent", Slot: 1}}
	if got, want := leftBehind(z.Charter, host, []string{"moved"}, listed), []string{"data", "hidden"}; !slices.Equal(got, want) {
		t.Errorf("leftBehind(%v) = %v, want %v", host.Volumes, got, want)
	}
}
