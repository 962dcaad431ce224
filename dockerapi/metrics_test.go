package dockerapi

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/store"
	"warden/store/storetest"
)

// monitored returns a world whose nodes report the same figures for each of their tasks.
func monitored(t testing.TB, records ...store.Record) *world {
	w := newWorld(t, records...)
	w.config.NodeUsage = func(_ context.Context, nodeID string) (*api.NodeUsage, error) {
		usage := &api.NodeUsage{ReadNs: 1}
		for _, task := range w.store.View().TasksByNode(nodeID) {
			usage.Tasks = append(usage.Tasks, &api.TaskUsage{TaskId: task.Id, CpuNanos: new(uint64(1_500_000_000)),
				MemoryBytes: new(uint64(30 << 20)), MemoryLimitBytes: new(uint64(64 << 20)), MemoryKills: new(uint64(4)),
				Processes: new(uint64(5)), DiskReadBytes: new(uint64(6000)), DiskWrittenBytes: new(uint64(7000)),
				ReceivedBytes: new(uint64(8000)), SentBytes: new(uint64(9000))})
		}
		return usage, nil
	}
	w.restart()
	return w
}

// fleet returns nodes and services in the default zone. Each service has one running task.
func fleet(nodes, services, endedEach int) (records []store.Record) {
	for i := range nodes {
		records = append(records, workerIn(warden.DefaultZone, fmt.Sprint("worker-", i)))
	}
	for i := range services {
		n, s := records[i%nodes].(*api.Node), storetest.Service(fmt.Sprint("service-", i), warden.DefaultZone)
		records = append(records, s, taskOn(s, 1, n, api.TaskState_TASK_RUNNING))
		for range endedEach {
			past := taskOn(s, 1, n, api.TaskState_TASK_FAILED)
			past.DesiredState = api.TaskState_TASK_SHUTDOWN
			records = append(records, past)
		}
	}
	return records
}

// series returns the sorted lines of a page without its comments. Prometheus's linter must accept
// the page.
func (c *client) series(query string) []string {
	c.t.Helper()
	status, page := c.call("GET /metrics"+query, nil)
	problems, err := promlint.New(strings.NewReader(string(page))).Lint()
	if status != http.StatusOK || err != nil || len(problems) > 0 {
		c.t.Fatalf("GET /metrics%s = %d, %v, %v:\n%s", query, status, err, problems, page)
	}
	return slices.DeleteFunc(slices.Sorted(strings.Lines(string(page))), func(line string) bool { return line[0] == '#' })
}

// A viewer gets the metrics of the viewer's own zone only, with hostile label values escaped.
func TestMetrics(t *testing.T) {
	node, other := workerIn("pci", `w"1`), workerIn(warden.DefaultZone, "hidden")
	cert, key, plain := storetest.Secret("tls", "pci"), storetest.Secret("key", "pci"), storetest.Secret("plain", "pci")
	key.RotateEveryNs = 60e9
	hiddenKey := storetest.Secret("hidden", warden.DefaultZone)
	hiddenKey.RotateEveryNs = 60e9
	version := func(s *api.Secret, notAfter int64) *api.SecretVersion {
		v := storetest.SecretVersion(s, 1)
		v.Meta, v.NotAfterNs = &api.Meta{Version: 1, CreatedNs: 1000e9}, notAfter
		return v
	}
	web, hidden := storetest.Service("web", "pci", storetest.Reference(cert)), storetest.Service("hidden", warden.DefaultZone)
	web.Spec.Replicas, web.Spec.Labels = 3, map[string]string{dockerspec.StackLabel: "a\"} 1\nforged{b=\"\\"}
	web.Counts, web.UpdateStatus = &api.ServiceCounts{Restarts: 12, MemoryKills: 2}, &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED}
	maker := storetest.Service("maker", "pci")
	maker.Spec.Mode, maker.Spec.Task.Makes = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, &api.Making{Secrets: []string{"tls"}}
	maker.Rounds = &api.Rounds{Open: 1, Owed: 1, Failures: 3, EndedNs: 1}
	maker.Spec.Replicas = 1
	task := taskOn(web, 1, node, api.TaskState_TASK_RUNNING)
	w := monitored(t, node, other, cert, version(cert, 2000e9), key, version(key, 0), plain, version(plain, 0), hiddenKey,
		version(hiddenKey, 0), web, maker, hidden, task, taskOn(web, 1, node, api.TaskState_TASK_FAILED),
		taskOn(hidden, 1, other, api.TaskState_TASK_RUNNING), operatorRecord("vera", "viewer:pci"), operatorRecord("bob", "backup"))

	index := w.store.View().Index()
	got := strings.NewReplacer(
		`{zone="pci",service="web",stack="a\"} 1\nforged{b=\"\\",mode="replicated"}`, "{WEB}",
		`{zone="pci",service="maker",stack="",mode="replicated-job"}`, "{MAKER}",
		`{zone="pci",service="web",task="web.1",task_id="`+task.Id+`",node="w\"1"}`, "{TASK}", node.Id, "ID",
	).Replace(strings.Join(w.operator("vera").series(""), ""))
	const want = `warden_findings{code="job-failed",level="problem",alert="WardenRoundFailing"} 1
warden_findings{code="managers-unreachable",level="problem",alert="WardenManagerUnreachable"} 1
warden_findings{code="rotation-late",level="problem",alert="WardenRenewalLate"} 1
warden_findings{code="secret-expiring",level="problem",alert="WardenSecretExpires"} 1
warden_findings{code="tasks-missing",level="problem",alert="WardenTasksMissing"} 1
warden_findings{code="update-paused",level="problem",alert="WardenUpdatePaused"} 1
warden_secret_due_timestamp_seconds{secret="key"} 1060
warden_secret_failed_rounds{secret="key"} 0
warden_secret_failed_rounds{secret="tls"} 3
warden_secret_not_after_timestamp_seconds{secret="tls"} 2000
warden_secret_renewed_timestamp_seconds{secret="key"} 1000
warden_secret_renewed_timestamp_seconds{secret="tls"} 1000
warden_secret_services{secret="key"} 0
warden_secret_services{secret="tls"} 2
warden_service_failed_rounds{MAKER} 3
warden_service_memory_kills_total{MAKER} 0
warden_service_memory_kills_total{WEB} 2
warden_service_ready_tasks{MAKER} 0
warden_service_ready_tasks{WEB} 1
warden_service_restarts_total{MAKER} 0
warden_service_restarts_total{WEB} 12
warden_service_update_paused{MAKER} 0
warden_service_update_paused{WEB} 1
warden_service_wanted_tasks{MAKER} 1
warden_service_wanted_tasks{WEB} 3
warden_task_cpu_seconds_total{TASK} 1.5
warden_task_disk_read_bytes_total{TASK} 6000
warden_task_disk_written_bytes_total{TASK} 7000
warden_task_memory_bytes{TASK} 31457280
warden_task_memory_kills_total{TASK} 4
warden_task_memory_limit_bytes{TASK} 67108864
warden_task_network_received_bytes_total{TASK} 8000
warden_task_network_sent_bytes_total{TASK} 9000
warden_task_processes{TASK} 5
warden_usage_missing{zone="pci",node="w\"1",node_id="ID"} 0
warden_zone_quota_used{zone="pci",quota="addresses"} 0
warden_zone_quota_used{zone="pci",quota="cpus"} 0
warden_zone_quota_used{zone="pci",quota="memory"} 0
warden_zone_quota_used{zone="pci",quota="ports"} 0
warden_zone_quota_used{zone="pci",quota="services"} 2
warden_zone_quota_used{zone="pci",quota="stored"} 10240
warden_zone_quota_used{zone="pci",quota="tasks"} 4
`
	if got != want {
		t.Errorf("a viewer of the zone pci gets\n%s\nwant\n%s", got, want)
	}
	if got := w.store.View().Index(); got != index {
		t.Errorf("the scrape has moved the log from index %d to %d", index, got)
	}
	if all := strings.Join(w.series(""), ""); !strings.Contains(all, `service="hidden"`) || !strings.Contains(all, `secret="hidden"`) {
		t.Errorf("an admin gets\n%s\nwant all zones", all)
	}
	for _, part := range []string{"services", "secrets", "tasks", "zones"} {
		w.operator("bob").fails("GET /metrics?collect="+part, nil, http.StatusForbidden)
	}
	w.reader("task").fails("GET /metrics", nil, http.StatusForbidden, "read-only")
}

func TestPartsOfTheMetricsMakeTheWhole(t *testing.T) {
	w := monitored(t, fleet(40, 80, 0)...)
	whole := w.series("")
	for _, queries := range [][]string{
		{"?shard=1/3", "?shard=2/3", "?shard=3/3"},
		{"?collect=services,secrets&collect=services,zones,findings", "?collect=tasks&shard=1/2", "?collect=tasks&shard=2/2"},
	} {
		var parts []string
		for _, query := range queries {
			part := w.series(query)
			if parts = append(parts, part...); len(part) == 0 {
				t.Errorf("%s has no series", query)
			}
		}
		if slices.Sort(parts); !slices.Equal(parts, whole) {
			t.Errorf("%q have %d series together, want the %d of the whole page", queries, len(parts), len(whole))
		}
	}
	for _, query := range []string{"shard=0/2", "shard=3/2", "shard=1", "shard=0/0", "shard=x/2", "shard=1/4294967296",
		"shard=1/2&shard=2/2", "collect=", "collect=nodes", "zone=pci"} {
		w.fails("GET /metrics?"+query, nil, http.StatusBadRequest, "invalid")
	}
}

func TestNodesThatHangDoNotStallAScrape(t *testing.T) {
	t.Parallel()
	records := fleet(2, 2, 0)
	w := monitored(t, records...)
	answer := w.config.NodeUsage
	w.config.NodeUsage = func(ctx context.Context, nodeID string) (*api.NodeUsage, error) {
		if nodeID == records[0].GetId() {
			<-t.Context().Done() // It ignores ctx, so that only the scrape's own deadline helps.
		}
		return answer(ctx, nodeID)
	}
	w.restart()
	page := strings.Join(w.series(""), "")
	for _, want := range []string{`missing\{.*"worker-0".* 1\n`, `ready_tasks\{.*"service-0".* 1\n`} {
		if !regexp.MustCompile(want).MatchString(page) {
			t.Errorf("the page lacks %s:\n%s", want, page)
		}
	}
}

// The tests of package metrics rely on docs/reference/metrics.md when they check the shipped rules
// and dashboard.
func TestMetricsAreDocumented(t *testing.T) {
	doc, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	section, _, _ := strings.Cut(string(doc), "\n## Metrics without names")
	got := regexp.MustCompile(`warden_\w+`).FindAllString(section, -1)
	want := slices.Concat(namesOf(serviceFamilies), namesOf(secretFamilies), namesOf(nodeFamilies), namesOf(taskFamilies),
		namesOf(quotaFamilies), namesOf(findingFamilies))
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("docs/reference/metrics.md has %q, want %q", got, want)
	}
}

func namesOf[T any](families []family[T]) (names []string) {
	for _, f := range families {
		names = append(names, f.name)
	}
	return names
}

// BenchmarkScrape is a viewer's scrape of 10,000 services on 100 nodes, each service with a running
// task and two ended ones. The nodes answer within the process.
func BenchmarkScrape(b *testing.B) {
	w := monitored(b, append(fleet(100, 10_000, 2), operatorRecord("vera", "viewer:default"))...)
	for _, c := range []struct {
		name, request string
		series        int
	}{{"services", "GET /metrics?collect=services", 50_000}, {"all", "GET /metrics", 140_108}} {
		b.Run(c.name, func(b *testing.B) {
			w.t = b
			vera := w.operator("vera")
			// Prometheus's linter would take minutes for this page.
			_, page := vera.call(c.request, nil)
			if got := strings.Count(string(page), "\nwarden_") - strings.Count(string(page), "\nwarden_findings"); got != c.series {
				b.Fatalf("the page has %d series, want %d: %.500s", got, c.series, page)
			}
			vera.measure(b, c.request, func() {
				w.restart() // The new manager has no samples of the nodes.
				*vera = *w.operator("vera")
			})
		})
	}
}
