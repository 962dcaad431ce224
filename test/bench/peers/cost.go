package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden"
)

const (
	costWork = "cost"   // measures what the processes of a real node cost its host
	before   = "before" // the contestant of -before
	lists    = 41       // how often the command line runs
)

// costConfig is the part of a labConfig that only costWork has.
type costConfig struct {
	Programs     string // the folder with the copies of the contestant's programs
	Settle, Idle time.Duration
	Identities   bool
}

// cost returns costWork. It has the same five rows for each of Warden's rivals.
func (s sizes) cost(k *kit) work {
	tasks := fmt.Sprintf("%d tasks", s.tasks)
	if s.identities {
		tasks += " that have identities"
	}
	rows := []row{
		{what: "memory without tasks", unit: "MiB"},
		{what: "memory with " + tasks, unit: "MiB"},
		{what: "idle CPU with " + tasks, unit: "% of a core"},
		{what: tasks + " start", unit: "s"},
		{what: "a short list from the command line", unit: "ms"},
	}
	w := work{name: costWork, by: []string{first, "swarm"}}
	if s.before != "" {
		w.by = append(w.by, before)
	}
	for _, other := range w.by[1:] {
		for _, r := range rows {
			r.against = other
			w.rows = append(w.rows, r)
		}
	}
	w.do = func(ctx context.Context, by, dir string, add func(int, float64)) error {
		values, err := s.costOf(ctx, k, by, dir)
		if err != nil {
			return err
		}
		for i := range w.rows { // The report shows only the contestants of each row.
			add(i, values[i%len(rows)])
		}
		return nil
	}
	return w
}

// costOf measures one contestant. It runs copies of the programs, because other processes of the
// machine would otherwise share their pages, and so lower their proportional set size.
func (s sizes) costOf(ctx context.Context, k *kit, by, dir string) ([]float64, error) {
	programs := []string{"docker", "dockerd", "containerd", "containerd-shim-runc-v2", "runc"}
	if by != "swarm" {
		from := filepath.Dir(k.daemons[by])
		if by == before {
			from = s.before
		}
		programs = []string{from + "/warden", from + "/wardenctl"}
	}
	copies, err := os.MkdirTemp(dir, "peers")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(copies)
	for _, name := range programs {
		path, err := exec.LookPath(name)
		if err == nil {
			err = runAll(ctx, nil, [][]string{{"install", path, copies}})
		}
		if err != nil {
			return nil, err
		}
	}
	unix.Sync()
	cfg := k.config(by, s.tasks)
	cfg.Warden, cfg.Dockerd = "warden", "dockerd"
	cfg.Cost = &costConfig{Programs: copies, Settle: s.settle / 2, Idle: s.idle, Identities: s.identities}
	return runLab(ctx, cfg, dir)
}

// What follows runs in the lab.

// measureCost returns the values of the rows of costWork.
func (l *lab) measureCost(ctx context.Context) (values []float64, err error) {
	const service = "measured"
	os.Setenv("PATH", l.Cost.Programs+":"+os.Getenv("PATH"))
	start, command := l.startWithoutEngine, []string{"wardenctl", "-H", "unix://" + l.socket()}
	if l.Runner == "swarm" {
		start, command = l.startOnEngine, []string{"docker", "-H", l.engine()}
	}
	r, err := start(ctx)
	if err != nil {
		return nil, err
	}
	time.Sleep(l.Cost.Settle)
	empty, err := memoryOfAll()
	if err != nil {
		return nil, err
	}
	took, err := l.run(ctx, r, service, l.Containers)
	if err != nil {
		return nil, err
	}
	time.Sleep(l.Cost.Settle)
	used, began := cpuOfAll(), time.Now()
	time.Sleep(l.Cost.Idle)
	idle := 100 * (cpuOfAll() - used).Seconds() / time.Since(began).Seconds()
	full, err := memoryOfAll()
	if err != nil {
		return nil, err
	}
	if n := l.live.Load(); n != int64(l.Containers) {
		return nil, fmt.Errorf("%d tasks still run, want %d", n, l.Containers)
	}
	list, err := l.timeCommand(append(command, "service", "ls"), service)
	if err != nil {
		return nil, err
	}
	// Only Warden's daemon knows the cgroups of its tasks, so it must remove them.
	if w, ok := r.(wardenRunner); ok {
		err = w.removeAndWait(ctx, service)
	}
	return []float64{empty, full, idle, took.Seconds(), list}, err
}

func (r wardenRunner) removeAndWait(ctx context.Context, name string) error {
	if err := r.remove(ctx, name); err != nil {
		return err
	}
	return await(ctx, "the node has removed its tasks", 100*time.Millisecond, func(ctx context.Context) (bool, error) {
		left, err := os.ReadDir(filepath.Join(r.lab.Dir, "warden", "tasks"))
		return !slices.ContainsFunc(left, func(e os.DirEntry) bool { return len(e.Name()) == warden.IDLength }), err
	})
}

// startWithoutEngine starts a daemon with the executor "process". It saves the image in the format
// of `docker save`, and gives the lab the address that probes call.
func (l *lab) startWithoutEngine(ctx context.Context) (runner, error) {
	if out, err := output(exec.Command("ip", "address", "add", bridge+"/32", "dev", "lo")); err != nil || len(out) > 0 {
		return nil, fmt.Errorf("adding the address %s: %v: %s", bridge, err, out)
	}
	layer, err := pack(map[string][]byte{"probe": l.Probe})
	if err != nil {
		return nil, err
	}
	config := fmt.Appendf(nil, `{"os":"linux","architecture":%q,"config":{"Entrypoint":["/probe"]},`+
		`"rootfs":{"type":"layers","diff_ids":["sha256:%x"]}}`, runtime.GOARCH, sha256.Sum256(layer))
	name := fmt.Sprintf("%x.json", sha256.Sum256(config))
	manifest := fmt.Appendf(nil, `[{"Config":%q,"Layers":["layer.tar"]}]`, name)
	archive, err := pack(map[string][]byte{"layer.tar": layer, name: config, "manifest.json": manifest})
	path := filepath.Join(l.Dir, "image.tar")
	if err := errors.Join(err, os.WriteFile(path, archive, 0o644)); err != nil {
		return nil, err
	}
	l.image = "docker-archive:" + path
	return l.startWarden(ctx, "process")
}

// output runs a command. The caller must judge the output, because reapOrphans may have taken the
// exit status.
func output(cmd *exec.Cmd) ([]byte, error) {
	out, err := cmd.CombinedOutput()
	if errors.Is(err, unix.ECHILD) {
		err = nil
	}
	return out, err
}

// timeCommand returns the median time of a command in milliseconds. Its output must contain want.
func (l *lab) timeCommand(argv []string, want string) (float64, error) {
	var times []float64
	for range lists {
		cmd := exec.Command(argv[0], argv[1:]...)
		cmd.Env = []string{"HOME=" + l.Dir} // Neither program finds a configuration there.
		began := time.Now()
		out, err := output(cmd)
		times = append(times, 1000*time.Since(began).Seconds())
		if err != nil || !bytes.Contains(out, []byte(want)) {
			return 0, fmt.Errorf("%s = %q, %v, want a line with %s", cmd, out, err, want)
		}
	}
	median, _, _ := stats(times)
	return median, nil
}

// contestantPIDs returns all processes of the lab, except this one and the programs of tasks.
func contestantPIDs() (pids []int) {
	paths, _ := filepath.Glob("/proc/[0-9]*")
	for _, path := range paths {
		pid, _ := strconv.Atoi(filepath.Base(path))
		if line, _ := os.ReadFile(path + "/cmdline"); pid != os.Getpid() && len(line) > 0 && string(line) != "/probe\x00" {
			pids = append(pids, pid)
		}
	}
	return pids
}

// memoryOfAll returns the contestant's proportional set size in MiB.
func memoryOfAll() (sum float64, err error) {
	for _, pid := range contestantPIDs() {
		n, err := procBytes(pid, "smaps_rollup", "Pss:")
		if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.ESRCH) {
			return 0, err
		}
		sum += n / (1 << 20)
	}
	return sum, nil
}

// cpuOfAll returns the CPU time of the contestant's processes, and of their children that have
// ended. It reads each process's clock, because an idle process uses less than a tick of /proc.
func cpuOfAll() (sum time.Duration) {
	for _, pid := range contestantPIDs() {
		var t unix.Timespec
		// as clock_getcpuclockid(3) does
		if clock := int32(^pid<<3 | 2); unix.ClockGettime(clock, &t) == nil {
			sum += time.Duration(t.Nano())
		}
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if words := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])); len(words) > 14 {
			for _, word := range words[13:15] { // cutime, cstime
				ticks, _ := strconv.Atoi(word)
				sum += time.Duration(ticks) * userHZ
			}
		}
	}
	return sum
}
