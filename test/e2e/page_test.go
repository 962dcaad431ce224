package e2e

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden/internal/shellword"
	"warden/test/bed"
	"warden/test/shown"
	"warden/test/testcluster"
)

// A manualPage has commands with prompts such as "m1#", which name the host. The address
// 10.0.0.N stands for that of host mN. All hosts share one working directory. A command must
// succeed, unless the page shows its error.
type manualPage struct {
	t         *testing.T
	text, dir string
	hosts     map[string]*bed.Host
	// token and unlockKey are the last ones that a command printed. A person would paste them.
	token, unlockKey string
	// prelude has each host's earlier `cd` and `export` commands, because each command gets a new
	// shell.
	prelude map[string]string
	// ids maps the IDs in the page's outputs to the real ones, for the commands that repeat them.
	ids map[string]string
	// terminal makes wardenctl run at a terminal, where some commands print another layout, or ask.
	terminal bool
}

var (
	pageCommand = regexp.MustCompile("(?m)^([mw]\\d)# (.+)\n((?:(?:[^mw`\n]|[mw]\\D|[mw]\\d[^#\n]).*\n|(?:[mw]\\d)?\n)*)")
	// pageWaits matches the commands that a person repeats until the cluster has caught up.
	pageWaits = regexp.MustCompile(` (status|ls|ps|logs|services|explain|check)( |$)|reconnect|demote|--dry-run|^curl [^-]|^curl -[^X]`)
	// pageRollout matches the commands that can outlast their default timeout on a busy machine.
	pageRollout   = regexp.MustCompile(`--detach=false|--rotate|--job`)
	pageID        = regexp.MustCompile(`\b[0-9a-z]{12,}\b`)
	pageAddress   = regexp.MustCompile(`10\.0\.0\.\d\b`)
	pageToken     = regexp.MustCompile(`--(?:token|invitation) (\S+)`)
	pageUnlockKey = regexp.MustCompile(`WDNKEY-\S+`)
)

func openPage(t *testing.T, path string, hosts []*bed.Host) *manualPage {
	t.Helper()
	p := &manualPage{t: t, dir: t.TempDir(), hosts: map[string]*bed.Host{},
		prelude: map[string]string{}, ids: map[string]string{}}
	for _, h := range hosts {
		p.hosts[h.Name] = h
	}
	p.turnTo(path)
	return p
}

// turnTo continues with another page, on the same hosts and in the same folder.
func (p *manualPage) turnTo(path string) {
	p.t.Helper()
	text, err := os.ReadFile("../../docs/" + path)
	if err != nil {
		p.t.Fatal(err)
	}
	examples, err := filepath.Abs("../../examples")
	if err != nil {
		p.t.Fatal(err)
	}
	// Pages name the examples at the path where the package installs them.
	p.text = strings.ReplaceAll(string(text), "/usr/share/warden/examples", examples)
}

// headings returns the headings of the sections that have commands.
func (p *manualPage) headings() (all []string) {
	for _, section := range strings.Split(p.text, "\n## ")[1:] {
		if heading, _, _ := strings.Cut(section, "\n"); pageCommand.MatchString(section) {
			all = append(all, heading)
		}
	}
	return all
}

// run runs the commands of one section, and wants the output that the page shows.
func (p *manualPage) run(heading string) {
	p.t.Helper()
	_, section, _ := strings.Cut(p.text, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	commands := pageCommand.FindAllStringSubmatch(section, -1)
	if len(commands) == 0 {
		p.t.Fatalf("the page has no commands under %q", heading)
	}
	for _, c := range commands {
		h := p.hosts[c[1]]
		command := pageAddress.ReplaceAllStringFunc(c[2], func(ip string) string { return p.hosts["m"+ip[len(ip)-1:]].IP })
		command = pageID.ReplaceAllStringFunc(command, func(id string) string { return cmp.Or(p.ids[id], id) })
		switch command = strings.ReplaceAll(command, "TOKEN", p.token); {
		case strings.HasPrefix(command, "cd ") || strings.HasPrefix(command, "export "):
			p.prelude[h.Name] += command + "\n"
		case command == "systemctl stop warden":
			h.Stop()
		case command == "systemctl start warden":
			h.Start()
		case command == "systemctl restart warden":
			h.Stop()
			h.Setenv(strings.Fields(shell(p.t, h, "/", "cat /etc/warden/environment"))...)
			h.Start()
		case command == "systemctl reboot":
			h.Shutdown()
			h.Boot()
		case pageWaits.MatchString(command):
			testcluster.Await(p.t, 2*limit, func() error { return p.try(h, command, c[3]) })
		default:
			if err := p.try(h, command, c[3]); err != nil {
				p.t.Fatal(err)
			}
		}
	}
}

// inTerminal wraps a command in a terminal that is wide enough for every line.
func inTerminal(command string) string {
	return "NO_COLOR=1 SHELL=/bin/sh script -qec " + shellword.Quote("stty cols 2000; "+command) + " /dev/null"
}

// inSmallTerminal wraps a command in a terminal of 80 columns, and presses Enter at its first
// question for a secret. The keyboard stays open until the command has ended.
func inSmallTerminal(command, transcript string) string {
	await := func(pattern string) string {
		return "until grep -qsE '" + pattern + "' " + transcript + "; do sleep 0.1; done"
	}
	user := "(" + await("Enter skips|^Script done") + "; echo; " + await("^Script done") + ")"
	return user + " | NO_COLOR=1 SHELL=/bin/sh script -qefc " + shellword.Quote("stty cols 80; "+command) + " " + transcript
}

func (p *manualPage) try(h *bed.Host, command, want string) error {
	if pageRollout.MatchString(command) {
		command = strings.Replace(command, "wardenctl ", "wardenctl --timeout 5m ", 1)
	}
	switch {
	case command == "wardenctl swarm unlock":
		command = "echo " + p.unlockKey + " | " + command
	case strings.HasPrefix(command, "wardenctl registry login"): // Each login has a new password.
		command = "echo " + registryPassword + rand.Text() + " | " + command + " --password-stdin"
	case strings.HasPrefix(command, "wardenctl swarm apply") && !strings.Contains(command, "--check"):
		command = "echo y | " + inTerminal(command)
	case p.terminal && strings.Contains(command, " node rm "):
		command = inSmallTerminal(command, filepath.Join(p.dir, "screen-"+rand.Text()))
	case p.terminal && strings.HasPrefix(command, "wardenctl "):
		command = inTerminal(command)
	}
	verdict := ""
	if strings.Contains(want, "wardenctl: error: ") {
		verdict = "\ntest $? != 0"
	}
	out, err := h.Shell(p.dir, p.prelude[h.Name]+command+verdict)
	if m := pageToken.FindStringSubmatch(out); m != nil {
		p.token = m[1]
	}
	if key := pageUnlockKey.FindString(out); key != "" {
		p.unlockKey = key
	}
	ids, same := shown.Match(want, out)
	// The order of its rows follows the placement.
	if strings.HasSuffix(command, "resume --dry-run") {
		same = shown.HasLines(want, out)
	}
	if !same {
		return fmt.Errorf("%s# %s printed\n%s\nbut the page shows\n%s", h.Name, command, out, want)
	}
	maps.Copy(p.ids, ids)
	return err
}
