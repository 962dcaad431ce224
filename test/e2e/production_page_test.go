package e2e

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testca"
	"warden/test/testcluster"
)

// startProduction writes the page's cluster.yml, and runs the section for one size of cluster.
func startProduction(t *testing.T, size string, hosts []*bed.Host) *manualPage {
	t.Helper()
	page := openPage(t, "start/production.md", hosts)
	_, file, _ := strings.Cut(page.text, "```yaml\n")
	file, _, _ = strings.Cut(file, "```")
	file = strings.ReplaceAll(file, "10.0.0.4", page.hosts["m4"].IP)
	if size != "Six hosts" {
		file = strings.Replace(file, "# deploy-on-managers", "deploy-on-managers", 1)
	}
	if err := os.WriteFile(filepath.Join(page.dir, "cluster.yml"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	page.run(size)
	return page
}

// moveKeys moves the keys into the folder safe, and remembers the unlock key.
func moveKeys(page *manualPage) {
	// The hosts share a folder.
	page.text = strings.Replace(page.text, "scp -rp root@m1:", "cp -rp ", 1)
	page.run("Move the keys off the cluster")
	page.unlockKey = strings.TrimSpace(shell(page.t, page.hosts["m4"], page.dir, "cat safe/warden-keep/unlock.key"))
}

// TestProductionPageWithOneServer sets up the smallest cluster, where CI then deploys as a
// deployer. TestFirstWeek sets up three servers.
func TestProductionPageWithOneServer(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	servers, outside := b.Hosts([]string{"m1"}, bed.WithSystem("")), b.Host("m4")
	receiveLogs(t, outside, servers)
	page := startProduction(t, "One server", append(servers, outside))
	page.run("Finish")
	page.run("5. Operators and CI")
	shell(t, outside, page.dir, "set -e; unset WARDEN_HOST; export WARDEN_CONFIG=$PWD/ci; "+
		"wardenctl login --invitation "+page.token+" "+servers[0].Address()+"; "+
		"wardenctl service create --detach=false --zone prod --name web --mode global --network bridge host sleep 3600")
	testcluster.AwaitRunning(t, servers[0], "web", 1)
	page.run("Check the result")
}

// TestProductionPage sets up six hosts, runs each step of the page, and ends with a cluster that
// passes `status --production`. It then weakens the cluster, and mends it with the printed
// commands.
func TestProductionPage(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "nginx", "openssl", "curl", "sshd")
	files := needFirewalls(t)
	hosts := bed.New(t).Hosts([]string{"m1", "m2", "m3", "m4", "w1", "w2", "w3"}, bed.WithSystem(files))
	m1, page := hosts[0], startProduction(t, "Six hosts", hosts)
	// The first backup needs no command.
	testcluster.AwaitSuccess(t, m1, "status", "--production", "--accept", "admin,logs")
	wantDifferences(t, m1, "admin", "logs")
	page.run("Finish")
	moveKeys(page)
	// Step 2 restarts m3 without its settings.
	shell(t, hosts[2], "/", "rm /etc/warden/environment")

	shell(t, m1, page.dir, "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=www.example.org "+
		"-keyout key.pem -out chain.pem")

	headings := page.headings()
	for _, heading := range headings[slices.Index(headings, "1. Three managers and their ports"):] {
		if heading == "After a power cut" {
			survivePowerCut(page, hosts[:3], hosts[4:], "web", "http.server 8000")
			continue
		}
		page.run(heading)
		if strings.Contains(heading, "TLS") {
			shell(t, m1, "/", "wardenctl service create --detach=false --zone prod --name web --network web host python3 -m http.server 8000")
			testcluster.Await(t, limit, func() error {
				_, err := m1.Shell(page.dir, "curl -fsS --cacert chain.pem --resolve www.example.org:443:"+hosts[5].IP+" https://www.example.org/")
				return err
			})
			// The request has made a log line, and nothing receives it yet.
			awaitLogFinding(t, m1, true)
			wantDifferences(t, m1, "logs-not-arriving/prod")
			receiveLogs(t, hosts[3], hosts[4:])
			awaitLogFinding(t, m1, false)
			out := m1.Ctl("status", "--production")
			if !strings.Contains(out, "write no backups: m3.") || !strings.Contains(out, "alerts are silent: m3.") {
				t.Errorf("status --production = %s, want notes about the backups and the metrics of m3", out)
			}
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

// awaitLogFinding waits until the status and the metrics agree on whether logs fail to arrive.
func awaitLogFinding(t *testing.T, m *bed.Host, want bool) {
	t.Helper()
	testcluster.Await(t, 2*time.Minute, func() error {
		codes, _, _ := m.Try("status", "--format", "{{range .Findings}}{{.Code}} {{end}}")
		page, err := m.Run("curl", "-fsS", "http://"+m.IP+":9377/metrics")
		hasSeries := strings.Contains(page, `warden_findings{alert="WardenFinding",code="logs-not-arriving",level="problem"}`)
		if err != nil || hasSeries != want || strings.Contains(codes, "logs-not-arriving") != want {
			return fmt.Errorf("the status has %q, and the metrics have the series: %t (%v); want the finding: %t", codes, hasSeries, err, want)
		}
		return nil
	})
}

// receiveLogs accepts TLS on the receiver's port 6514, with a certificate that the senders trust.
func receiveLogs(t *testing.T, receiver *bed.Host, senders []*bed.Host) {
	root, address := testca.New(t, "logs"), receiver.IP+":6514"
	for _, h := range senders {
		shell(t, h, "/", fmt.Sprintf("mkdir -p %s && echo '%s' >%[1]s/ca.pem", "/etc/warden/log-tls/"+address, root.CertPEM()))
	}
	config := &tls.Config{Certificates: []tls.Certificate{*root.Issue("logs", testca.Server(receiver.IP)).TLS()}}
	l, err := receiver.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	context.AfterFunc(t.Context(), func() { l.Close() })
	go func() { // ends with the test, as its connections do
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			context.AfterFunc(t.Context(), func() { c.Close() })
			go io.Copy(io.Discard, tls.Server(c, config))
		}
	}()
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
