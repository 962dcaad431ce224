package signing

import (
	"os"
	"strings"
	"testing"

	"warden"
	"warden/guard/signer"
)

func TestTheZoneKeyStaysOutOfTheFolder(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.Symlink(dir, "link"); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]warden.Code{"charters.key": "", "link": warden.CodeExists, "charters/k": warden.CodeUsage,
		dir + "/link/charters/pci/k": warden.CodeUsage} {
		if err := CheckNewKeyFile(path, "charters"); warden.CodeOf(err) != want {
			t.Errorf("checkNewKeyFile(%s) = %v, want code %q", path, err, want)
		}
	}
}

func TestSignedFoldersMayBeOutdated(t *testing.T) {
	for _, state := range []signer.State{signer.Ahead, signer.OtherBranch} {
		if hint := warden.HintOf(checkVerdicts("pci", []*signer.Verdict{{State: state}})); !strings.Contains(hint, "ask the owners") {
			t.Errorf("the hint for %q = %q, want that the owners confirm the pin", state, hint)
		}
	}
}
