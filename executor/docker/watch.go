package docker

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"

	"warden"
	"warden/executor"
	"warden/internal/cgroups"
)

// Pauses between attempts to reach an engine.
const (
	watchPause    = time.Second // while the engine is down, because it may start at any time
	watchPauseMax = time.Minute // longest backoff for an engine that responds but is unusable
)

// ErrPodman means that the server at the engine's address is Podman, which the executor does not
// support.
var ErrPodman = errors.New("it is Podman, which does not run containers as a Docker Engine does")

// facts describes the features of an engine.
type facts struct {
	memory, cpu bool // which limits the engine enforces
	swap        bool // whether the engine can limit swap
	cpus        int
	root        string // the engine's data root
	logDriver   string // the engine's default log driver; "" if that driver forwards nothing
	remapped    bool   // whether root in a container is an unprivileged uid of the host
	idMax       uint32 // the highest uid or gid in a container; 0 if unknown
	unfit       error  // why no task can start on this engine, or nil
	process     dockerd
}

// facts returns the cached features of the engine, and queries the engine if none are cached.
func (e *engine) facts(ctx context.Context) (facts, error) {
	e.mu.Lock()
	known := e.info
	e.mu.Unlock()
	if known != nil && !known.process.gone() {
		return *known, nil
	}
	return e.learn(ctx)
}

// learn queries the engine's features and caches them. It returns the errors of call,
// or ErrPodman with CodeUnsupported.
func (e *engine) learn(ctx context.Context) (f facts, err error) {
	const op = "querying the engine's features"
	query := func(ctx context.Context, cli *client.Client) error {
		v, err := cli.ServerVersion(ctx, client.ServerVersionOptions{})
		if err != nil {
			return err
		}
		if slices.ContainsFunc(v.Components, func(c system.ComponentVersion) bool { return strings.Contains(c.Name, "Podman") }) {
			return ErrPodman
		}
		i, err := cli.Info(ctx, client.InfoOptions{})
		if err != nil {
			return err
		}
		f = facts{memory: i.Info.MemoryLimit, cpu: i.Info.CPUCfsQuota && i.Info.CPUCfsPeriod, swap: i.Info.SwapLimit, cpus: i.Info.NCPU}
		f.root = i.Info.DockerRootDir
		if driver := i.Info.LoggingDriver; !slices.Contains([]string{"json-file", "local", "none"}, driver) {
			f.logDriver = driver
		}
		if !i.Info.PidsLimit {
			f.unfit = errNoPids
		}
		f.readSecurity(i.Info, os.DirFS("/"))
		f.process = e.findDockerd(ctx, i.Info.LiveRestoreEnabled)
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.cli == cli {
			e.info, e.trouble = &f, nil
		}
		return nil
	}
	// The ping reveals a hung engine quickly. The query may take longer on a busy host, because the
	// engine starts runc and other programs to learn their versions.
	err = e.call(ctx, callTime, op, func(ctx context.Context, cli *client.Client) error {
		_, err := cli.Ping(ctx, client.PingOptions{})
		return err
	})
	if err == nil {
		err = e.call(ctx, workTime, op, query)
	}
	if errors.Is(err, ErrPodman) {
		err = warden.Hint(warden.Errorf(warden.CodeUnsupported, "looking for a Docker Engine at "+e.host, "%w", ErrPodman),
			"install Docker Engine, name its socket in DOCKER_HOST, or run the daemon with --executor process")
	}
	if err != nil && ctx.Err() == nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.info, e.trouble = nil, err
	}
	return f, err
}

// follow blocks until the engine stops, the engine reloads its configuration, or ctx is done.
func (e *engine) follow(ctx context.Context) {
	e.mu.Lock()
	cli, gone := e.cli, e.gone
	e.mu.Unlock()
	if cli == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	events := cli.Events(ctx, client.EventsListOptions{Filters: client.Filters{}.Add("type", "daemon")})
	select {
	case <-events.Messages:
	case <-events.Err:
		e.drop(cli, nil)
	case <-gone:
	case <-ctx.Done():
	}
}

// Look queries the engine's features and caches them for Ability and Start. Errors: CodeUnavailable
// or CodeTimeout if no engine responds; CodeUnsupported if the engine is unusable. For Podman, the
// error wraps ErrPodman.
func (e *Executor) Look(ctx context.Context) error {
	if _, err := e.engine.learn(ctx); err != nil {
		return err
	}
	e.remember()
	e.noteDockerd()
	return e.placeGate()
}

// Watch keeps the result of Ability up to date until ctx is done. It notices within seconds when
// the engine starts, stops or is replaced by another version.
func (e *Executor) Watch(ctx context.Context) {
	said, next := "nothing yet", watchPause
	for ctx.Err() == nil {
		err := e.Look(ctx)
		if ctx.Err() != nil {
			return
		}
		if a, _ := e.Ability(warden.KindImage); a.Trouble != said {
			said = a.Trouble
			switch _, absent := os.Stat(strings.TrimPrefix(e.engine.host, "unix://")); {
			case said == "":
				e.logger.Info("found the Docker Engine", "host", e.engine.host)
			case e.optional && absent != nil && !e.HasEngine():
				e.logger.Info("found no Docker Engine; this node runs images without one", "host", e.engine.host)
			default:
				e.logger.Info("cannot run images on the Docker Engine", "reason", said)
			}
		}
		switch warden.CodeOf(err) {
		case "":
			next = watchPause
			e.engine.follow(ctx)
		case warden.CodeUnavailable, warden.CodeTimeout:
			next = watchPause
		default:
			next = min(2*next, watchPauseMax)
		}
		warden.Sleep(ctx, next)
	}
}

// Ability describes how the engine runs images, based on the last query by Look, Watch or Start.
func (e *Executor) Ability(kind string) (executor.Ability, bool) {
	e.engine.mu.Lock()
	known, trouble := e.engine.info, cause(e.engine.trouble)
	e.engine.mu.Unlock()
	a := executor.Ability{Kind: warden.KindImage, Executor: e.Name(), LacksFiles: true}
	e.gate.Lock()
	if known != nil {
		trouble = cmp.Or(known.unfit, e.gate.trouble)
	}
	e.gate.Unlock()
	switch {
	case trouble != nil:
		a.Trouble = strings.Join(strings.Fields(trouble.Error()), " ") // collapse to one line
	case known == nil:
		a.Trouble = "the daemon has not connected to the Docker Engine yet"
	default:
		a.LimitsCPU, a.LimitsMemory, a.SharesRoot, a.GrantsAny = known.cpu, known.limitsMemory(), !known.remapped, true
		a.IDMax, a.UnusedLogDriver = known.idMax, known.logDriver
	}
	return a, kind == warden.KindImage
}

// cause strips the names of the operations from err, because they differ from call to call.
func cause(err error) error {
	for {
		e, ok := err.(*warden.Error)
		if !ok || e.Err == nil {
			return err
		}
		err = e.Err
	}
}

// limitsMemory reports whether the engine can hold a task to its memory limit. If the machine has
// swap and the engine cannot limit it, a task can use all of the swap.
func (f facts) limitsMemory() bool { return f.memory && (f.swap || !hasSwap()) }

// nanoCPUs clamps a CPU limit to the range that the engine accepts: no more than the machine has,
// and no less than the kernel can enforce.
func (f facts) nanoCPUs(limit int64) int64 {
	if limit == 0 || f.cpus == 0 {
		return limit
	}
	return min(max(limit, warden.LimitNanoCPUsMin), int64(f.cpus)*1e9)
}

// swapLimit returns the combined limit for memory and swap. It returns -1 (unlimited) for an engine
// that cannot limit swap; check allows such an engine only on a machine without swap.
func (f facts) swapLimit(memory int64) int64 {
	if memory > 0 && !f.swap {
		return -1
	}
	return memory
}

// hasSwap reports whether this machine may have swap. In doubt it says yes, so that a task is
// refused instead of escaping its memory limit.
func hasSwap() bool {
	has, err := cgroups.HasSwap(os.DirFS("/"))
	return has || err != nil
}

// check refuses a task if the engine is unfit for all tasks or cannot enforce the task's limits.
func (f facts) check(spec executor.Spec) error {
	if f.unfit != nil {
		return warden.Recode(warden.CodeUnsupported, "checking the engine", f.unfit)
	}
	for _, c := range []struct {
		asked, can bool
		what, hint string
	}{
		{spec.LimitMemoryBytes > 0, f.memory, "memory", ""},
		{spec.LimitMemoryBytes > 0, f.limitsMemory(), "memory", "the engine does not limit swap: turn swap off on the node, or boot it with swapaccount=1"},
		{spec.LimitNanoCPUs > 0, f.cpu, "CPU", ""},
	} {
		if c.asked && !c.can {
			if c.hint == "" {
				c.hint = "the kernel lacks the cgroup controller: see the warnings of docker info"
			}
			return warden.Hint(warden.Errorf(warden.CodeUnsupported, "checking the task", "the engine cannot enforce the task's %s limit", c.what), c.hint)
		}
	}
	return nil
}
