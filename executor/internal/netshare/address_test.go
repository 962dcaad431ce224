package netshare

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden/executor"
	"warden/executor/mounts"
	"warden/internal/network/egress"
	"warden/taskspec"
)

func TestSharesObeyTheEgressList(t *testing.T) {
	for _, c := range []struct{ kind, device, o, entry, want string }{
		{"cifs", "//localhost/a", "", "127.0.0.1:445", "127.0.0.1 445"},
		{"cifs", "//localhost/a", "port=4445", "127.0.0.1:445", "does not allow 127.0.0.1:4445/tcp"},
		{"cifs", "//127.0.0.1/a", "addr=127.0.0.2", "127.0.0.1", "does not allow 127.0.0.2:445/tcp"},
		{"nfs4", "localhost:/a", "", "127.0.0.0/8:2049", "127.0.0.1 2049"},
		{"nfs", "[::1]:/a", "vers=4.2", "0.0.0.0/0", "does not allow [::1]:2049/tcp"},
		{"nfs", "localhost:/a", "", "127.0.0.1:2049", "--egress-add 127.0.0.1 pci"},
		{"nfs", "localhost:/a", "", "127.0.0.1", "127.0.0.1 "},
	} {
		m := taskspec.Mount{Type: taskspec.MountVolume, Target: "/data", Zone: "pci",
			DriverOptions: map[string]string{"type": c.kind, "device": c.device, "o": c.o}}
		share, err := m.Share()
		if err != nil {
			t.Fatal(err)
		}
		spec := executor.Spec{Egress: egress.New(true, []string{c.entry})}
		spec.Mounts = []taskspec.Mount{m}
		addr, err := choose(t.Context(), &share, spec.Egress, m.Zone)
		if err == nil {
			if got := fmt.Sprint(addr, " ", share.Options["port"]); got != c.want {
				t.Errorf("choose(%v) with the entry %s = %q, want %q", m.DriverOptions, c.entry, got, c.want)
			}
		} else if _, err := Mount(t.Context(), "/proc/self/exe", t.TempDir(), spec, mounts.IDs{}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("Mount(%v) with the entry %s = %v, want %q", m.DriverOptions, c.entry, err, c.want)
		}
	}
}

func TestCallsAreReadBack(t *testing.T) {
	dir, noted := t.TempDir(), []string{"192.0.2.1", "[2001:db8::1]:445/tcp"}
	if calls := Calls(dir); calls != nil {
		t.Errorf("Calls(a new folder) = %v, want none", calls)
	}
	err := noteCalls(dir, noted)
	if calls := Calls(dir); err != nil || !slices.EqualFunc(calls, noted, func(r egress.Rule, text string) bool { return r.String() == text }) {
		t.Errorf("Calls() = %v after %v, want %q", calls, err, noted)
	}
}
