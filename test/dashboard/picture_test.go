package dashboard

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"warden/internal/netns"
	"warden/test/bed"
	"warden/test/testcluster"
)

// TestPicture runs a shop on eleven hosts in three zones, and saves the README's picture of it at
// WARDEN_TEST_PICTURE. With WARDEN_TEST_SHOTS, it also saves each view in that folder.
func TestPicture(t *testing.T) {
	path := os.Getenv("WARDEN_TEST_PICTURE")
	if path == "" {
		t.Skip("`make picture` runs it")
	}
	needChromium(t)
	b := bed.New(t)
	managers := b.Hosts([]string{"manager-1", "manager-2", "manager-3"})
	m := managers[0]
	ctl := func(lines string) {
		t.Helper()
		for line := range strings.Lines(strings.TrimSpace(lines)) {
			m.Ctl(strings.Fields(line)...)
		}
	}
	b.Form(managers, nil)
	ctl(`swarm update --autolock
		zone create edge
		zone create pci`)
	hosts := b.Hosts([]string{"app-1", "app-2", "app-3", "edge-1", "edge-2", "pay-1", "pay-2", "pay-3"})
	for zone, workers := range map[string][]*bed.Host{"default": hosts[:3], "edge": hosts[3:5], "pci": hosts[5:]} {
		token := m.Token("--zone", zone, "worker")
		for _, w := range workers {
			w.Join(token, m)
		}
	}
	b.AwaitReady(m, len(managers)+len(hosts))
	b.Echo(hosts...)

	value := filepath.Join(t.TempDir(), "value")
	check(t, os.WriteFile(value, []byte("not a real secret"), 0o600))
	for _, secret := range []string{"edge tls-key", "default db-password", "default session-key", "pci card-key", "pci bank-api-token"} {
		ctl("secret create --zone " + secret + " " + value)
	}
	ctl(`network create --zone edge --zone default front
		network create --internal data
		network create --internal --zone default --zone pci checkout
		network create --zone pci cards
		node update --label-add disk=ssd app-1
		swarm join-token --rotate --zone edge --uses 2 --ttl 12h worker
		swarm join-token --rotate --uses 1 --ttl 30m manager
		operator invite bob --role deployer --zone default --ttl 24h`)
	for _, service := range []string{
		"proxy --zone edge --mode global --network front --publish 443:8443 --secret tls-key",
		"assets --zone edge --replicas 4 --network front",
		"storefront --replicas 6 --network front --network data --network checkout --secret session-key",
		"catalog --replicas 3 --network data --secret db-password",
		"cart --replicas 3 --network data --secret session-key",
		"postgres --network data --secret db-password --constraint node.labels.disk==ssd",
		"payments --zone pci --replicas 4 --network checkout --network cards --secret bank-api-token",
		"card-vault --zone pci --replicas 3 --network cards --secret card-key",
		"fraud-check --zone pci --network cards --constraint node.labels.gpu==true",
	} {
		ctl("service create --name " + service + " host " + bed.EchoPath + " serve shop 8443")
	}
	dashboard, alice := loggedIn(t, m)
	p := open(t, dashboard)
	p.see(".figures", "Tasks running 26 of 27")
	p.visit("audit?q=finish+update")
	p.see("#view", "storefront") // The shop has settled.
	alice("service update --update-parallelism 2 --update-delay 1h --env-add VERSION=2 storefront")
	p.visit("services")
	p.see("#view", "2 of 6 tasks updated")
	testcluster.AwaitRunning(t, m, "storefront", 6)

	alice("secret create --zone pci gateway-key " + value)
	alice("service scale cart=4")
	p.visit("overview")
	p.see(".figures", "Tasks running 27 of 28")
	p.save(path)
	if os.Getenv("WARDEN_TEST_SHOTS") == "" {
		return
	}
	file := filepath.Join(t.TempDir(), "monitoring.yml")
	check(t, os.WriteFile(file, []byte(monitoringFile), 0o600))
	ctl("stack deploy --detach -c " + file + " monitoring")
	testcluster.AwaitRunning(t, m, "monitoring_prometheus", 1)
	for _, width := range []int{390, 920, 1400} {
		p.tour("light", width)
	}
	p.tour("dark", 1400)
}

// monitoringFile adds what the shop lacks: a stack with long names, a volume, and a task that
// fails.
const monitoringFile = `services:
  prometheus:
    image: host
    command: [` + bed.EchoPath + `, serve, metrics, "9090"]
    x-warden: {host_program: true}
    ports: ["19090:9090"]
    secrets: [db-password]
    volumes: ["timeseries:/mnt"]
  alertmanager:
    image: host
    command: [sh, -c, exit 3]
    x-warden: {host_program: true}
    deploy: {restart_policy: {delay: 1h}}
secrets:
  db-password: {external: true}
volumes:
  timeseries:
`

// tour checks the layout of each view of the shop, and saves a picture of it.
func (p *tab) tour(scheme string, width int) {
	p.scheme(scheme)
	p.do(chromedp.EmulateViewport(int64(width), 1400))
	look := func(name string) {
		p.shot(fmt.Sprint(scheme, "-", width, "-", name))
		p.checkFits(name, width)
	}
	for _, view := range views {
		p.visit(view)
		look(view)
	}
	for _, detail := range [][2]string{{"nodes", "app-1"}, {"services", "monitoring_prometheus"}, {"services", "monitoring_alertmanager"},
		{"stacks", "monitoring"}, {"secrets", "db-password"}, {"theft", "pay-1"}} {
		p.visit(detail[0])
		p.follow(detail[1])
		p.see("#view h2", ".")
		look(detail[0] + "-" + detail[1])
	}
}

// loggedIn logs an admin in with the context "shop", and starts her dashboard. Only the bed reaches
// the managers, so wardenctl runs on the manager's host. A port is forwarded to it, as SSH would
// do.
func loggedIn(t *testing.T, m *bed.Host) (c *command, ctl func(line string)) {
	config, network := t.TempDir(), filepath.Join(filepath.Dir(m.Root()), "ns", "net")
	inBed := func(args ...string) *exec.Cmd {
		plain := wardenctl(t, config, args...)
		cmd := exec.Command("nsenter", append([]string{"--net=" + network}, plain.Args...)...)
		cmd.Env = plain.Env
		return cmd
	}
	run := func(line string) {
		if out, err := inBed(strings.Fields(line)...).CombinedOutput(); err != nil {
			t.Fatalf("wardenctl: %v\n%s", err, out)
		}
	}
	run("login --name shop --invitation " + m.Ctl("operator", "invite", "-q", "alice", "--role", "admin") + " " + m.Address())
	c = start(t, inBed("--context", "shop"))

	target, err := url.Parse(c.origin)
	check(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(_ context.Context, _, address string) (conn net.Conn, err error) {
		err = netns.Do(network, func() error { conn, err = net.Dial("tcp", address); return err })
		return conn, err
	}}
	server := httptest.NewServer(forward)
	t.Cleanup(server.Close)
	c.first, c.origin = server.URL+strings.TrimPrefix(c.first, c.origin), server.URL
	return c, func(line string) { run("--context shop " + line) }
}
