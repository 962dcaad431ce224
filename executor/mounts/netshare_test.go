package mounts

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/confine"
	"warden/internal/sandbox"
	"warden/taskspec"
)

// The ids of services are stored on shares, so they must never change.
func TestServiceIDs(t *testing.T) {
	if got, want := serviceIDs("files"), uint32(1948844032); got != want {
		t.Errorf("serviceIDs(files) = %d, want %d", got, want)
	}
	if serviceIDFirst < confine.IDFirst+confine.IDSlots*confine.IDsPerTask {
		t.Error("the ids of services overlap the random ids")
	}
	for _, k := range sandbox.Kinds {
		if k.User < serviceIDFirst+serviceIDSlots*confine.IDsPerTask {
			t.Errorf("the uid %d of %s is not above those of tasks", k.User, k.Name)
		}
	}
}

// A task that mounts a share gets its service's fixed IDs. While another service holds these IDs, a
// writer of the current edition is refused and other tasks get random IDs.
func TestClaim(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("mounts need root")
	}
	share := t.TempDir()
	if err := unix.Mount("test", share, "ramfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(share, unix.MNT_DETACH)
	shares := &Shares{Logger: slog.New(slog.DiscardHandler), Running: func(uint32) []string { return nil }}
	// claim expects the ids of the service if want is "ids", random ids if it is "random", and
	// otherwise an error with that text.
	claim := func(want, service, source string, readOnly bool, edition uint32) (release func()) {
		t.Helper()
		base, release, err := shares.Claim(t.Context(), service, taskspec.Program{Container: taskspec.Container{Edition: edition},
			Mounts: []taskspec.Mount{{Type: taskspec.MountBind, Source: source, Target: "/data", ReadOnly: readOnly, Allowed: []string{source}}}})
		got := map[uint32]string{0: "random", serviceIDs(service): "ids"}[base]
		if err != nil {
			got = err.Error()
		}
		if (err != nil) != strings.Contains(want, " ") || !strings.Contains(got, want) {
			t.Errorf("Claim(%s, %s, read-only %t, edition %d) = %d, %v, want %s", service, source, readOnly, edition, base, err, want)
		}
		return release
	}
	const now = warden.FirstEdition
	claim("random", "files", "/proc/sys", false, now)
	claim("random", "files", share+"/missing", false, now)
	first, second := claim("ids", "files", share, false, now), claim("ids", "files", share, true, 0)
	first()
	claim("service files has", "twin2551", share, false, now)
	claim("random", "twin2551", share, true, now)
	claim("random", "twin2551", share, false, 0)
	second()
	claim("ids", "twin2551", share, false, now)()
	shares.Foreign = []confine.Range{{First: int64(serviceIDs("twin2551")) + confine.IDsPerTask - 1, Count: 1}}
	claim("a user in /etc/subuid", "twin2551", share, false, now)
}
