package typed

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// ownParsers lists the files that parse something other than an amount, with the number of calls.
var ownParsers = map[string]int{
	// Ports.
	"cmd/warden/docker.go": 1, "cmd/warden/release_port.go": 2, "cmd/wardenctl/internal/cli/ssh.go": 1,
	"cmd/wardenctl/internal/opt/ports.go": 1, "dockerspec/container_network.go": 3, "stack/compose/ports.go": 2,
	// Users, groups and file modes.
	"cmd/wardenctl/internal/secrets/reference.go": 2, "cmd/wardenctl/internal/services/mount.go": 2, "dockerspec/container_mounts.go": 2,
	"dockerspec/service_files.go": 1, "dockerspec/service_mounts.go": 1, "stack/compose/check.go": 1,
	// Versions and slots, which are parts of names.
	"cmd/wardenctl/internal/opt/flags.go": 1, "cmd/wardenctl/internal/tasks/exec.go": 1, "cmd/wardenctl/internal/tasks/name.go": 1,
	"stack/compose/extension.go": 1, "stack/compose/meaning.go": 1,
	// Text that Warden has written.
	"dockerspec/container.go": 1, "dockerspec/service_policies.go": 1, "stack/compose/node.go": 1,
	// What release 0.4 has made of an ambiguous input.
	"cmd/wardenctl/internal/backup/recipient.go": 1,
}

// The last line has the types of flags that package typedflag does not take over.
var parserCall = regexp.MustCompile(`\b(strconv\.(Parse|Atoi)|time\.Parse|fmt\.Sscan|units\.(RAMInBytes|FromHumanSize)|big\.Rat|` +
	`cron\.\w*Parse|warden\.ParsePeriod|(backupkey|age|agessh)\.ParseRecipient)|` +
	`\.(Int\d+|Uint8?|Float\d+|Count|Time|(Int|Uint|Float|Bool|Duration)\d*Slice)VarP?\(`)

func TestNoClientHasAParserOfItsOwn(t *testing.T) {
	tree := os.DirFS("../..")
	for _, folder := range []string{"cmd", "stack", "dockerspec", "servicespec", "internal/clients/specrule", "internal/clients/backupcmd"} {
		err := fs.WalkDir(tree, folder, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			code, err := fs.ReadFile(tree, path)
			if calls := parserCall.FindAll(code, -1); len(calls) != ownParsers[path] {
				t.Errorf("%s calls %s, want %d calls; use package typed, or keyio.ParseRecipients", path, calls, ownParsers[path])
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
