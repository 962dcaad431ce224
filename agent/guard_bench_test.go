package agent_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"warden/api"
	"warden/executor/process"
	"warden/test/guardtest"
)

// BenchmarkGuardedStart measures the time from sending a task with one secret until the node
// reports that the program runs. A guarded and an ordinary agent take turns, each with the real
// executor. The metrics are the medians.
//
// The test program is the supervisor, so each start takes 71 to 77 ms. The goal is a difference of
// 2 ms.
func BenchmarkGuardedStart(b *testing.B) {
	program, err := os.Executable()
	if err != nil {
		b.Fatal(err)
	}
	var starts [2]func() time.Duration
	for i, dir := range []string{"", filepath.Join(b.TempDir(), "guard")} {
		g := &guarded{host: newHost(b), Zone: guardtest.New(b, "pci"), dir: dir}
		if g.executor, err = process.New(filepath.Join(b.TempDir(), "tasks"), program, slog.New(slog.DiscardHandler)); err != nil {
			b.Skip(err)
		}
		g.restart()
		spec, value := g.withSecret("web", "sleep", "100")
		if dir != "" {
			g.sendCharter()
		}
		starts[i] = func() time.Duration {
			task, begin := taskOf(spec), time.Now()
			g.want(task, "", value)
			took := time.Since(begin)
			g.must(g.send(&api.AssignmentSet{RemoveTasks: []string{task.Id}, RemoveSecrets: []string{value.SecretId + "@1"}}))
			_, err := g.client.Wipe(b.Context(), &api.WipeRequest{})
			g.must(err)
			return took
		}
	}
	var took [2][]time.Duration
	for b.Loop() {
		for i, start := range starts {
			took[i] = append(took[i], start())
		}
	}
	for i, unit := range []string{"ordinary-ms", "guarded-ms"} {
		slices.Sort(took[i])
		b.ReportMetric(took[i][len(took[i])/2].Seconds()*1000, unit)
	}
}
