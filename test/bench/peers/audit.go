package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// The goals for the audit log, which SwarmKit has no counterpart of.
const (
	goal       = "goal" // the contestant whose values are these constants
	listGoal   = 1      // seconds
	verifyGoal = 200_000
)

// auditWorks returns the measurements of operators and of the audit log. Each runs one of Warden's
// own benchmarks, because they need a manager's store.
func auditWorks(s sizes) []work {
	var writes []row
	for _, n := range auditedClients {
		writes = append(writes, row{what: fmt.Sprintf("service updates in 3 stores, %d at a time", n), unit: "writes/s", more: true, against: "unaudited"})
	}
	return []work{
		{name: "audited", by: []string{first, "unaudited"}, rows: writes, do: s.audited()},
		{name: "remote", by: []string{first, "local"}, do: remoteCommand,
			rows: []row{{what: "wardenctl node ls with a context", unit: "ms", against: "local"}}},
		{name: "auditlog", by: []string{first, goal}, do: s.auditLog, rows: []row{
			{what: fmt.Sprintf("audit ls --since: the last 1,000 of %s records", commas(s.records)), unit: "s", against: goal},
			{what: fmt.Sprintf("audit verify of %s records", commas(s.records)), unit: "records/s", more: true, against: goal}}},
	}
}

// auditedClients are cases of store.BenchmarkAuditedWrites.
var auditedClients = [2]int{1, 128}

// audited measures both contestants at once, because the benchmark has them take short turns. The
// contestant that comes second gets its values from the first one's run.
func (s sizes) audited() func(context.Context, string, string, func(int, float64)) error {
	waiting := map[string][]float64{}
	return func(ctx context.Context, by, dir string, add func(int, float64)) error {
		if waiting[by] == nil {
			both := map[string][]float64{}
			for i, clients := range auditedClients {
				// In a round, each client writes 16 times.
				rounds := max(1, 10*s.writes[i]/(16*clients))
				values, err := benchmark(ctx, dir, "warden/store", fmt.Sprintf("AuditedWrites$/^%dclients$", clients), rounds, nil, "audited-writes/s", "plain-writes/s")
				if err != nil {
					return err
				}
				both[first], both["unaudited"] = append(both[first], values[0]), append(both["unaudited"], values[1])
			}
			waiting = both
		}
		for i, v := range waiting[by] {
			add(i, v)
		}
		delete(waiting, by)
		return nil
	}
}

func remoteCommand(ctx context.Context, by, dir string, add func(int, float64)) error {
	if by == first {
		by = "remote"
	}
	values, err := benchmark(ctx, dir, "warden/test/bench", "OperatorCommand$/"+by, 100, nil, "ms/command")
	if err == nil {
		add(0, values[0])
	}
	return err
}

func (s sizes) auditLog(ctx context.Context, by, dir string, add func(int, float64)) (err error) {
	values := []float64{listGoal, verifyGoal}
	if by == first {
		values, err = benchmark(ctx, dir, "warden/test/bench", "AuditLog$/since|AuditLog$/verify", 1, []string{fmt.Sprint("WARDEN_BENCH_RECORDS=", s.records)}, "s/list", "records/s")
	}
	for i, v := range values {
		add(i, v)
	}
	return err
}

// benchmark runs the benchmarks that match the pattern n times, with their files below dir, and
// returns the value of each unit.
func benchmark(ctx context.Context, dir, pkg, pattern string, n int, env []string, units ...string) (values []float64, err error) {
	source, err := sourceDir(ctx)
	if err != nil {
		return nil, err
	}
	if dir, err = os.MkdirTemp(dir, "peers"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	cmd := exec.CommandContext(ctx, "go", "test", pkg, "-run", "^$", "-bench", pattern, "-benchtime", fmt.Sprint(n, "x"), "-timeout", "0")
	cmd.Dir, cmd.Env = source, slices.Concat(os.Environ(), env, []string{"TMPDIR=" + dir, "GOTMPDIR=" + dir})
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	words := strings.Fields(string(out))
	for _, unit := range units {
		v, err := strconv.ParseFloat(words[max(0, slices.Index(words, unit)-1)], 64)
		if err != nil {
			return nil, fmt.Errorf("%s reports no %s:\n%s", cmd, unit, out)
		}
		values = append(values, v)
	}
	return values, nil
}
