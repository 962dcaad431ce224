package e2e

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestProductionPage runs each step of the page, and ends with a cluster that passes
// `status --production`. It then weakens the cluster, and mends it with the printed commands.
func TestProductionPage(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "nginx", "openssl", "curl")
	files := needFirewalls(t)
	b := bed.New(t)
	hosts := b.Hosts([]string{"m1", "m2", "m3", "m4", "w1", "w2", "w3"})
	m1, page := hosts[0], openPage(t, "start/production.md", hosts)
	for _, h := range hosts {
		// Each host gets ufw, its own /etc, and its own folder for backups.
		if out, err := h.Run("sh", "-c", unpack+"mount -t tmpfs t /var/backups", t.TempDir(), files); err != nil {
			t.Fatalf("preparing %s: %v\n%s", h.Name, err, out)
		}
	}
	examples, err := filepath.Abs("../../examples")
	if err != nil {
		t.Fatal(err)
	}
	// The page names the examples at the path where the Debian package installs them.
	page.text = strings.ReplaceAll(page.text, "/usr/share/warden/examples", examples)
	shell(t, m1, page.dir, "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=www.example.org "+
		"-keyout key.pem -out chain.pem")

	steps := regexp.MustCompile(`(?m)^## (.+)$`).FindAllStringSubmatch(page.text, -1)
	for _, step := range steps {
		page.run(step[1])
		switch {
		case strings.HasPrefix(step[1], "3. "):
			wantDifferences(t, m1, "admin", "backup", "host-network/default", "logs", "lost-volume/default", "secret-env/default")
		case strings.Contains(step[1], "TLS"):
			shell(t, m1, "/", "wardenctl service create --detach=false --zone prod --name web --network web host python3 -m http.server 8000")
			testcluster.Await(t, limit, func() error {
				_, err := m1.Shell(page.dir, "curl -fsS --cacert chain.pem --resolve www.example.org:443:"+hosts[5].IP+" https://www.example.org/")
				return err
			})
		}
	}

	shell(t, m1, "/", `set -e; wardenctl swarm join-token --ttl 30d worker; wardenctl swarm update --autolock=false
wardenctl zone create --hardened --host-network allow --cap-add SYS_ADMIN --bind-mount /run/docker.sock --bind-mount /srv lab`)
	token := strings.TrimSpace(shell(t, m1, "/", "wardenctl swarm token ls --no-trunc --format '{{.Status}} {{.ID}}' | sed -n 's/^valid //p'"))
	commands := wantDifferences(t, m1, "autolock", "host-network/lab", "privileges/lab", "token/"+token)
	if _, _, code := m1.Try("status", "--production", "--accept", "autolock,token", "--accept", "host-network/lab,privileges"); code != 0 {
		t.Errorf("status --production with all differences accepted = exit %d, want 0", code)
	}
	shell(t, m1, "/", strings.Join(commands, " && ")+" && wardenctl status --production")

	// An operator who sees only some zones must not get a pass.
	login := func(name, role string) string {
		invited := shell(t, m1, "/", "wardenctl operator invite "+name+" --role "+role)
		return "unset WARDEN_HOST; " + regexp.MustCompile(`wardenctl login .*`).FindString(invited) + " && wardenctl status --production"
	}
	if out, err := hosts[2].Shell("/", login("victor", "viewer --zone prod")); err == nil || !strings.Contains(out, "auditor or admin") {
		t.Errorf("status --production as a viewer = %v, %s; want a refusal", err, out)
	}
	asAuditor := login("audrey", "auditor")
	m1.Ctl("swarm", "join-token", "worker")
	if out, err := hosts[1].Shell("/", asAuditor); err == nil || !strings.Contains(out, "admits several nodes") {
		t.Errorf("status --production as an auditor = %v, %s; want the token", err, out)
	}
}

// wantDifferences wants `status --production` to fail with exactly these differences, in any order.
// It returns their commands.
func wantDifferences(t *testing.T, m *bed.Host, want ...string) (commands []string) {
	t.Helper()
	out, stderr, code := m.Try("status", "--production", "--json")
	var got struct {
		Ready       bool
		Differences []struct{ ID, Command string }
	}
	if err := json.Unmarshal([]byte(out), &got); err != nil || got.Ready || code != 1 {
		t.Fatalf("status --production --json = exit %d, %v\n%s%s", code, err, out, stderr)
	}
	var ids []string
	for _, d := range got.Differences {
		ids, commands = append(ids, d.ID), append(commands, d.Command)
	}
	if slices.Sort(ids); !slices.Equal(ids, want) {
		t.Fatalf("status --production found %q, want %q", ids, want)
	}
	return commands
}
