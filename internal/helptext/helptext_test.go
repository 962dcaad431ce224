package helptext

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestHelp(t *testing.T) {
	root := &cobra.Command{Use: "prog"}
	cmd := &cobra.Command{Use: "run FILE", Short: "Run a file", Example: "  prog run --port-add 80 --port-add 443 --log 'a b' file",
		Long: "Run a file. The states:\n  up    it runs,\n        and answers\n  down  it has ended\n\n# Network\nPorts are TCP."}
	cmd.Flags().StringP("log", "l", "-", "write to `FILE`, which is created")
	cmd.Flags().Int("port-add", 0, "`N`[,mode=ingress|host][,zone=NAME][,protocol=tcp]")
	root.AddCommand(cmd)
	Install(root, Layout{Flags: map[string]string{"prog run": "Network: port\nOutput: log\nEmpty: none"}}, nil)
	const want = `Run a file.

Usage:
  prog run FILE [flags]

Examples:
  prog run --port-add 80 \
      --port-add 443 --log 'a b' file

The states:

  up      it runs, and answers
  down    it has ended

Network:
      --port-add N
                  N[,mode=ingress|host]
                  [,zone=NAME]
                  [,protocol=tcp]

Output:
  -l, --log FILE  write to FILE, which
                  is created (default
                  "-")

Global flags:
  --help

"prog help --full run" has more details.
`
	if got := (Style{Width: 40}).Help(cmd); got != want {
		t.Errorf("Help() =\n%s\nwant\n%s", got, want)
	}
	got := Style{Width: 40, Full: true, WholeCommands: true}.Help(cmd)
	if !strings.Contains(got, "tcp]\n\n  Ports are TCP.\n\nOutput:") || !strings.Contains(got, cmd.Example) {
		t.Errorf("Help() =\n%s\nwant the details below their flags, and the example on one line", got)
	}
}

func TestAShellReadsAWrappedCommandAlike(t *testing.T) {
	const command = `(printf '<%s>' --format '{{.A}}  "{{.B}}"' --at "30 4 \" * *" a\ b x='1 2' "$(echo c d)" - | cat)`
	const want = `<--format><{{.A}}  "{{.B}}"><--at><30 4 " * *><a b><x=1 2><c d><->`
	for width := 1; width < len(command); width += 7 {
		lines := WrapCommand(command, width)
		if got, err := exec.Command("sh", "-c", strings.Join(lines, "\n")).Output(); err != nil || string(got) != want || len(lines) < 2 {
			t.Errorf("sh -c %q = %s, %v, want %s from several lines", lines, got, err, want)
		}
	}
}
