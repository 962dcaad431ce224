package docker

import (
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
)

// Times between attempts to find an engine.
const (
	watchPause    = time.Second // one that may start at any time
	watchPauseMax = time.Minute // one that answers and is of no use
)

// ErrPodman is why an executor does not use what answers at its address.
var ErrPodman = errors.New("it is Podman, which does not run containers as a Docker Engine does")

// facts are what an engine can do.
type facts struct {
	version           string
	memory, cpu, pids bool // limits that it enforces
	swap              bool // it counts swap
	cpus              int
	remapped          bool // uid 0 of its containers is another uid of the host
}

// facts returns what the engine can do, as it was last asked.
func (e *engine) facts(ctx context.Context) (facts, error) {
	e.mu.Lock()
	known := e.info
	e.mu.Unlock()
	if known != nil {
		return *known, nil
	}
	return e.learn(ctx)
}

// learn asks the engine what it is and can do. Errors: those of call; CodeUnsupported with ErrPodman.
func (e *engine) learn(ctx context.Context) (f facts, err error) {
	const op = "asking what the engine can do"
	err = e.call(ctx, callTime, op, func(ctx context.Context, cli *client.Client) error {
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
		f = facts{version: v.Version, memory: i.Info.MemoryLimit, cpu: i.Info.CPUCfsQuota && i.Info.CPUCfsPeriod, pids: i.Info.PidsLimit, swap: i.Info.SwapLimit, cpus: i.Info.NCPU}
		f.remapped = slices.ContainsFunc(i.Info.SecurityOptions, func(s string) bool {
			return strings.HasPrefix(s, "name=userns") || strings.HasPrefix(s, "name=rootless")
		})
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.cli == cli {
			e.info, e.trouble = &f, nil
		}
		return nil
	})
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

// follow returns when the engine has gone, when it has read its configuration again, or when ctx has ended.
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

// Look asks the engine what it can do, and has it known. Errors: CodeUnavailable and CodeTimeout without an engine; CodeUnsupported for one
// that can't be used, with ErrPodman where it is Podman.
func (e *Executor) Look(ctx context.Context) error {
	if _, err := e.engine.learn(ctx); err != nil {
		return err
	}
	return e.placeGate()
}

// Watch keeps what Ability says true until ctx ends: an engine that comes, goes, or is replaced by another version is noticed within
// seconds.
func (e *Executor) Watch(ctx context.Context) {
	said, next := "nothing yet", watchPause
	for ctx.Err() == nil {
		err := e.Look(ctx)
		if ctx.Err() != nil {
			return
		}
		if a, _ := e.Ability(warden.KindImage); a.Trouble != said {
			if said = a.Trouble; err != nil {
				e.logger.Info("cannot run images", "reason", err)
			} else {
				e.logger.Info("found the Docker Engine", "host", e.engine.host)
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

// Ability returns how the engine runs images, as far as is known since Look, Watch or Start last asked it.
func (e *Executor) Ability(kind string) (executor.Ability, bool) {
	e.engine.mu.Lock()
	known, trouble := e.engine.info, cause(e.engine.trouble)
	e.engine.mu.Unlock()
	a := executor.Ability{Kind: warden.KindImage, Executor: e.Name()}
	e.gate.Lock()
	if known != nil {
		trouble = e.gate.trouble
	}
	e.gate.Unlock()
	switch {
	case trouble != nil:
		a.Trouble = strings.Join(strings.Fields(trouble.Error()), " ") // one line
	case known == nil:
		a.Trouble = "the daemon has not connected to the Docker Engine yet"
	default:
		a.LimitsCPU, a.LimitsMemory, a.SharesRoot, a.GrantsAny = known.cpu, known.limitsMemory(), !known.remapped, true
	}
	return a, kind == warden.KindImage
}

// cause returns err without what was tried, which differs from call to call.
func cause(err error) error {
	for {
		e, ok := err.(*warden.Error)
		if !ok || e.Err == nil {
			return err
		}
		err = e.Err
	}
}

// limitsMemory reports whether a task stays within its memory limit: without a count of swap it can use as much of that as there is.
func (f facts) limitsMemory() bool { return f.memory && (f.swap || !hasSwap()) }

// nanoCPUs returns the limit as the engine takes it, which refuses more than the machine has, and less than the kernel can count.
func (f facts) nanoCPUs(limit int64) int64 {
	if limit == 0 || f.cpus == 0 {
		return limit
	}
	return min(max(limit, warden.LimitNanoCPUsMin), int64(f.cpus)*1e9)
}

// swapLimit returns the limit of memory and swap together. An engine that cannot count swap, on a machine without any, wants none.
func (f facts) swapLimit(memory int64) int64 {
	if memory > 0 && !f.swap {
		return -1
	}
	return memory
}

// hasSwap reports whether this machine swaps.
func hasSwap() bool {
	b, err := os.ReadFile("/proc/swaps")
	return err != nil || strings.Count(string(b), "\n") > 1 // the first line names the columns
}

// check refuses limits that the engine cannot enforce.
func (f facts) check(spec executor.Spec) error {
	for _, c := range []struct {
		asked, can bool
		what, hint string
	}{
		{spec.LimitMemoryBytes > 0, f.memory, "memory", ""},
		{spec.LimitMemoryBytes > 0, f.limitsMemory(), "memory", "it does not limit swap: turn swap off on the node, or boot it with swapaccount=1"},
		{spec.LimitNanoCPUs > 0, f.cpu, "CPU", ""}, {true, f.pids, "process", ""},
	} {
		if c.asked && !c.can {
			if c.hint == "" {
				c.hint = "the kernel lacks the cgroup controller: see the warnings of docker info"
			}
			return warden.Hint(warden.Errorf(warden.CodeUnsupported, "checking the task", "the engine cannot enforce its %s limit", c.what), c.hint)
		}
	}
	return nil
}
