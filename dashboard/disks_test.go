package dashboard

import (
	"strings"
	"testing"
	"testing/synctest"

	"warden/api"
)

func TestAShortDiskHasItsCommand(t *testing.T) {
	for _, free := range []int64{0, 1 << 20} {
		synctest.Test(t, func(t *testing.T) {
			n := worker("a", "default")
			n.Description.ShortDisks = []*api.ShortDisk{{Path: "/data", FreeBytes: free, SizeBytes: 1 << 30}}
			var commands []string
			for _, row := range newWorld(t, n).open(root).rows[tableFindings] {
				if f := row.(findingRow); f.Node == n.Id && strings.Contains(f.Text, `the disk of "/data"`) {
					for _, st := range f.Steps {
						commands = append(commands, st.Command)
					}
				}
			}
			if len(commands) != 1 || !strings.Contains(commands[0], "image prune --node ") {
				t.Errorf("with %d free bytes, the commands are %q, want one that prunes the node's images", free, commands)
			}
		})
	}
}
