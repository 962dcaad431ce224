package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/test/testca"
	"warden/test/testcluster"
)

// monitored is a cluster of three managers and one worker that is set up as the manual's page on
// monitoring says.
type monitored struct {
	*six
	etc     string   // stands for /etc/prometheus
	daemons []string // the addresses of the pages without names, in the order m1, m2, m3, w1
	ports   []string // the managers' ports for Docker's API
}

// newMonitored starts the cluster. The daemon of m2 also gets argsOfM2.
func newMonitored(t *testing.T, argsOfM2 ...string) *monitored {
	c := &monitored{six: &six{Cluster: testcluster.New(t)}}
	for i := range c.m {
		c.daemons, c.ports = append(c.daemons, testcluster.Address(9377)), append(c.ports, testcluster.Address(2376))
		args := []string{"--metrics", c.daemons[i], "--docker-listen", c.ports[i]}
		if i == 1 {
			args = append(args, argsOfM2...)
		}
		c.m[i] = c.Host(fmt.Sprint("m", i+1), args...)
	}
	c.daemons = append(c.daemons, testcluster.Address(9377))
	m := c.m[0]
	c.w[0] = c.Host("w1", "--metrics", c.daemons[3])
	m.Ctl("swarm", "init", "--autolock")
	c.m[1].Join(m.Token("manager"), m)
	c.m[2].Join(m.Token("manager"), m)
	c.w[0].Join(m.Token("worker"), m)
	c.awaitVoters(t, m, 3)
	c.awaitReady(t, m, 4)

	c.etc = filepath.Join(c.Dir, "prometheus")
	if err := os.CopyFS(filepath.Join(c.etc, "warden"), os.DirFS("../../dist/monitoring")); err != nil {
		t.Fatal(err)
	}
	c.edit(t, "prometheus.yml", "../prometheus.yml", "", "")
	c.edit(t, "daemons.yml", "daemons.yml", "targets: []", `targets: ["`+strings.Join(c.daemons, `", "`)+`"]`)
	c.edit(t, "managers.yml", "managers.yml", "targets: []", `targets: ["`+c.ports[0]+`"]`)
	m.Invite("prometheus", "--role", "viewer", "--zone", "default", "--static=397d").
		Ctl("context", "export", "--docker", "prometheus", filepath.Join(c.etc, "warden/key"))
	return c
}

// edit copies one of Prometheus's files, and replaces a text in it.
func (c *monitored) edit(t *testing.T, from, to, old, next string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(c.etc, "warden", from))
	if err != nil || !strings.Contains(string(text), old) {
		t.Fatalf("%s lacks %q: %v", from, old, err)
	}
	testca.Replace(t, filepath.Join(c.etc, "warden", to), []byte(strings.Replace(string(text), old, next, 1)))
}

// names returns a manager's metrics with names. It shortens the labels of each series to the name
// of the service or node, as in warden_service_ready_tasks{web}.
func (c *monitored) names(manager int) (page, error) {
	key := filepath.Join(c.etc, "warden/key")
	pair, err := tls.LoadX509KeyPair(key+"/cert.pem", key+"/key.pem")
	if err != nil {
		return "", err
	}
	ca, _ := os.ReadFile(key + "/ca.pem") // Without it, the handshake fails.
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	body, err := getBody(config, "https://"+c.ports[manager]+"/metrics")
	return page(regexp.MustCompile(`\{zone="\w+",\w+="(\w+)".*\}`).ReplaceAll(body, []byte("{$1}"))), err
}

func getBody(config *tls.Config, address string) ([]byte, error) {
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	answer, err := client.Get(address)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s = %s: %s", address, answer.Status, body)
	}
	return body, err
}

// TestMetricsWithNames follows the counters of real tasks through the pruning of tasks and a change
// of the leader.
func TestMetricsWithNames(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := newMonitored(t)
	m := c.m[0]
	await := func(manager int, want map[string]float64) (p page) {
		t.Helper()
		testcluster.Await(t, 2*time.Minute, func() (err error) {
			if p, err = c.names(manager); err != nil {
				return err
			}
			return p.differs(want)
		})
		return p
	}
	create := func(name string, args ...string) {
		m.Ctl(append([]string{"service", "create", "--detach", "--name", name}, args...)...)
	}
	m.Ctl("zone", "create", "pci")
	create("hidden", "--zone", "pci", "host", "sleep", "1000")
	create("web", "--replicas", "2", "--limit-memory", "64M", "host", "sleep", "1000")
	create("hog", "--limit-memory", "16M", "--restart-condition", "none", "host", "tail", "/dev/zero")
	create("once", "--mode", "replicated-job", "host", "true")
	// Each slot restarts once, and then loses all its tasks.
	create("crash", "--replicas", "2", "--restart-max-attempts", "1", "--restart-delay", "10ms", "host", "false")
	counts := map[string]float64{"warden_service_restarts_total{crash}": 2, "warden_service_memory_kills_total{crash}": 0,
		"warden_service_memory_kills_total{hog}": 1, "warden_service_restarts_total{hog}": 0, "warden_service_restarts_total{web}": 0}
	await(0, counts)
	m.Ctl("service", "scale", "--detach", "crash=0", "hog=0")
	testcluster.AwaitTrue(t, "the ended tasks are gone", func() bool { return m.Line("service", "ps", "-q", "crash", "hog") == "" })
	p := await(0, map[string]float64{"warden_service_ready_tasks{web}": 2, "warden_service_wanted_tasks{web}": 2,
		"warden_service_wanted_tasks{once}": 0, "warden_usage_missing{w1}": 0, "warden_task_memory_limit_bytes{web}": 64 << 20})
	if strings.Contains(string(p), "hidden") {
		t.Errorf("the page shows another zone:\n%s", p)
	}

	leader := m.Line("node", "ls", "--filter", "role=manager", "--format", `{{if eq .ManagerStatus "Leader"}}{{.Hostname}}{{end}}`)
	gone := int(leader[1] - '1')
	next := (gone + 1) % 3
	c.m[gone].Stop()
	await(next, counts)

	c.w[0].Signal(syscall.SIGSTOP)
	await(next, map[string]float64{"warden_usage_missing{w1}": 1, "warden_service_wanted_tasks{web}": 2})
	c.w[0].Signal(syscall.SIGCONT)

	testcluster.AwaitSuccess(t, c.m[next], "operator", "rm", "prometheus")
	testcluster.AwaitTrue(t, "the removed operator is refused", func() bool {
		_, err := c.names(next)
		return err != nil && strings.Contains(err.Error(), "403")
	})
}

// prometheus is a running Prometheus.
type prometheus struct {
	*exec.Cmd
	address string
}

func startPrometheus(t *testing.T, dir string) prometheus {
	if out, err := exec.Command("promtool", "check", "config", "--lint-fatal", dir+"/prometheus.yml").CombinedOutput(); err != nil {
		t.Fatalf("promtool check config = %v\n%s", err, out)
	}
	log, err := os.Create(dir + "/log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	address := testcluster.Address(9090)
	cmd := exec.Command("prometheus", "--config.file", dir+"/prometheus.yml", "--storage.tsdb.path", dir+"/data",
		"--web.listen-address", address)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		testcluster.ShowLog(t, "prometheus", log.Name())
	})
	return prometheus{cmd, address}
}

// query returns the labels of each series that the expression has now.
func (p prometheus) query(expr string) ([]map[string]string, error) {
	body, err := getBody(nil, "http://"+p.address+"/api/v1/query?query="+url.QueryEscape(expr))
	if err != nil {
		return nil, err
	}
	var answer struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	err = json.Unmarshal(body, &answer)
	var all []map[string]string
	for _, r := range answer.Data.Result {
		all = append(all, r.Metric)
	}
	return all, err
}

// await waits until the expression has a series.
func (p prometheus) await(t *testing.T, expr string) {
	t.Helper()
	if err := testcluster.Poll(5*time.Minute, 2*time.Second, func() error {
		if found, err := p.query(expr); len(found) == 0 {
			return fmt.Errorf("%s has no data (error: %v)", expr, err)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

// dashboardQueries returns the queries of Grafana's dashboard, as Grafana sends them with its
// variables set to All. A variable's query label_values(SERIES, LABEL) becomes a query for the
// series that have that label.
func dashboardQueries(t *testing.T) (queries []string) {
	var dashboard struct {
		Panels     []struct{ Targets []struct{ Expr string } }
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	text, err := os.ReadFile("../../dist/monitoring/grafana.json")
	if err == nil {
		variables := strings.NewReplacer("$zone", ".*", "$service", ".*", "$__rate_interval", "1m")
		err = json.Unmarshal([]byte(variables.Replace(string(text))), &dashboard)
	}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, target.Expr)
		}
	}
	for _, v := range dashboard.Templating.List {
		if v.Type == "query" {
			queries = append(queries, regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).ReplaceAllString(v.Query, `$1 and {$2=~".+"}`))
		}
	}
	if err != nil || len(queries) < 20 {
		t.Fatalf("the dashboard has %d queries: %v", len(queries), err)
	}
	return queries
}

// TestPrometheusRaisesAlerts runs Debian's Prometheus with the shipped files. Only the lists of
// targets and the settings are edited, so the test mostly waits for the shipped intervals.
func TestPrometheusRaisesAlerts(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	testcluster.Need(t, "prometheus", "promtool")
	const diskBytes = 128 << 20
	disk, err := os.MkdirTemp("", "warden-disk-") // short, because socket paths have a length limit
	if err == nil {
		t.Cleanup(func() { syscall.Unmount(disk, syscall.MNT_DETACH); os.Remove(disk) })
		err = syscall.Mount("none", disk, "tmpfs", 0, fmt.Sprint("mode=0700,size=", diskBytes))
	}
	if err != nil {
		t.Fatal(err)
	}
	c := newMonitored(t, "--state-dir", disk+"/state")
	m := c.m[0]
	// m1 has the whole page, and m2 has it in two shards.
	c.edit(t, "managers.yml", "managers.yml", "\n\n", fmt.Sprintf(
		"\n- {targets: [%q], labels: {shard: 1/2}}\n- {targets: [%[1]q], labels: {shard: 2/2}}\n", c.ports[1]))
	m.Ctl("backup", "key", "--quiet")
	m.Ctl("backup", "create", filepath.Join(c.Dir, "cluster.age"))
	m.CtlIn(string(testca.New(t, "site").CertPEM()), "secret", "create", "--zone", "default", "site", "-")
	m.Ctl("secret", "create", "--zone", "default", "--generate", "--rotate-every", "30d", "session")
	for _, name := range []string{"web", "db"} {
		m.Ctl("service", "create", "--name", name, "--network", "none", "--limit-memory", "64M", "--restart-condition", "none",
			"host", "sh", "-c", "echo started; until [ -e /tmp/fail ]; do sleep 2; done; exit 1")
	}

	// Nothing listens there.
	m.Ctl("zone", "update", "--log-forward", "tcp://"+testcluster.Address(5514), "default")

	p := startPrometheus(t, c.etc)
	p.await(t, `count(count_over_time((up == 1)[5m:15s]) >= 2) == 7`)
	p.await(t, `count(warden_service_ready_tasks{shard!=""}) == 2`)
	alerts := []string{`alertname="WardenServiceDown", service="db"`, `alertname="WardenBackupOld"`,
		fmt.Sprintf(`alertname="WardenDiskShort", instance=%q`, c.daemons[1]),
		fmt.Sprintf(`alertname="WardenManagerLocked", instance=%q`, c.daemons[2])}
	for _, alert := range alerts {
		if found, err := p.query("last_over_time(ALERTS{" + alert + "}[1h])"); err != nil || len(found) > 0 {
			t.Fatalf("before anything is wrong, the alerts are %v, %v; want none", found, err)
		}
	}

	// The service's program dies for good, a disk fills up, a manager restarts, and the operator
	// says that backups are due every second.
	m.Try("service", "exec", "db", "touch", "/tmp/fail") // The command may die with its task.
	var space syscall.Statfs_t
	filler, err := os.Create(disk + "/filler")
	if err != nil || syscall.Statfs(disk, &space) != nil {
		t.Fatalf("preparing to fill %s: %v", disk, err)
	}
	defer filler.Close()
	if err := syscall.Fallocate(int(filler.Fd()), 0, 0, int64(space.Bavail)*space.Bsize-diskBytes/11); err != nil {
		t.Fatal(err)
	}
	c.m[2].Stop()
	c.m[2].Start()
	c.edit(t, "settings.yml", "settings.yml", `backup_interval_seconds", expr: 60 * 60`, `backup_interval_seconds", expr: 1`)
	p.Process.Signal(syscall.SIGHUP)
	for _, alert := range alerts {
		p.await(t, `ALERTS{alertstate="firing", `+alert+"}")
	}
	if found, err := p.query(`ALERTS{alertname="WardenServiceDown", service="web"}`); err != nil || len(found) > 0 {
		t.Errorf("the service that runs has the alerts %v, %v; want none", found, err)
	}
	// The locked manager's finding has an alert of its own, and the closed port's finding has none.
	p.await(t, `warden_findings{code="daemon-locked"} unless on (code) ALERTS{alertname="WardenFinding"}`)
	p.await(t, `count(ALERTS{alertname="WardenFinding", code="logs-not-arriving"}) == 1`)
	p.await(t, `warden_findings{job="warden-names", code="logs-not-arriving"}`)
	for _, query := range dashboardQueries(t) {
		p.await(t, query)
	}
	if rules, err := getBody(nil, "http://"+p.address+"/api/v1/rules"); err != nil || strings.Contains(string(rules), `"health":"err"`) {
		t.Errorf("a rule fails on real series: %v\n%s", err, regexp.MustCompile(`"lastError":"[^}]*`).FindAll(rules, -1))
	}
}
