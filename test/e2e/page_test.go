package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// A manualPage has commands with prompts such as "m1#", which name the host. The address
// 10.0.0.N stands for that of host mN. All hosts share one working directory.
type manualPage struct {
	t         *testing.T
	text, dir string
	hosts     map[string]*bed.Host
	// token and unlockKey are the last ones that a command printed. A person would paste them.
	token, unlockKey string
}

var (
	pageCommand = regexp.MustCompile("(?m)^([mw]\\d)# (.+)\n((?:(?:[^mw`\n]|[mw]\\D|[mw]\\d[^#]).*\n)*)")
	// pageVarying matches IDs, and the slots and nodes that the scheduler chooses.
	pageVarying = regexp.MustCompile(`\b[0-9a-z]{25}\b|\b[0-9a-z]{12}\b|web\.\d( +w[12])?`)
	// pageWaits matches the commands that a person repeats until the cluster has caught up.
	pageWaits     = regexp.MustCompile(`status( --production)?$| (ls|ps) |reconnect|demote|--dry-run|^curl `)
	pageAddress   = regexp.MustCompile(`10\.0\.0\.\d\b`)
	pageToken     = regexp.MustCompile(`--(?:token|invitation) (\S+)`)
	pageUnlockKey = regexp.MustCompile(`WDNKEY-\S+`)
)

func openPage(t *testing.T, path string, hosts []*bed.Host) *manualPage {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + path)
	if err != nil {
		t.Fatal(err)
	}
	p := &manualPage{t: t, text: string(text), dir: t.TempDir(), hosts: map[string]*bed.Host{}}
	for _, h := range hosts {
		p.hosts[h.Name] = h
	}
	return p
}

// run runs the commands of one section, and wants the lines that the page shows in their output.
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
		switch command = strings.ReplaceAll(command, "TOKEN", p.token); {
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

func (p *manualPage) try(h *bed.Host, command, shown string) error {
	switch {
	case command == "wardenctl swarm unlock":
		command = "echo " + p.unlockKey + " | " + command
	case strings.HasPrefix(command, "wardenctl swarm apply"): // A person answers at a terminal.
		command = "echo y | SHELL=/bin/sh script -qec '" + command + "' /dev/null"
	}
	out, err := h.Shell(p.dir, command)
	if m := pageToken.FindStringSubmatch(out); m != nil {
		p.token = m[1]
	}
	if key := pageUnlockKey.FindString(out); key != "" {
		p.unlockKey = key
	}
	steady := func(s string) string { return strings.Join(strings.Fields(pageVarying.ReplaceAllString(s, "*")), " ") }
	for line := range strings.Lines(shown) {
		if !strings.Contains(steady(out), steady(line)) {
			return fmt.Errorf("%s# %s printed\n%s\nwant the line %q", h.Name, command, out, line)
		}
	}
	if strings.Contains(shown, "evicted") { // The exit code of status says so too.
		return nil
	}
	return err
}
