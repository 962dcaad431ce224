package health

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// As in Docker, what a check starts in the background lives on, because later checks or the program
// may use it. Unlike in Docker, leftovers must not pile up, because every task has a limit on
// processes.

const (
	// While leftoversMax processes of earlier checks are alive, a new check's leftovers are killed.
	leftoversMax = 8
	// sweepTime is how long sweep waits for killed processes to exit.
	sweepTime = 2 * time.Second
)

// process is a marked process. Its IDs are those that the task's /proc shows.
type process struct{ pid, session int }

// leftovers is what earlier checks have left in the task.
type leftovers struct {
	sessions map[int]bool // of the living processes; each check begins a new session
	zombies  int          // that the program has inherited, and has not reaped
}

// settle records what a check has left. It kills the check's processes if the check was aborted, or
// if earlier checks have left too many. spared is the ID of the foster parent, or 0.
func (l *leftovers) settle(aborted bool, spared int) {
	var all []process
	latest := func() []process {
		all, l.zombies = findMarked(spared)
		return slices.DeleteFunc(slices.Clone(all), func(p process) bool { return l.sessions[p.session] })
	}
	if n := len(latest()); aborted || n > 0 && len(all)-n >= leftoversMax {
		sweep(latest)
	}
	l.sessions = map[int]bool{}
	for _, p := range all {
		l.sessions[p.session] = true
	}
}

// sweep kills the processes that find returns. It gives up on those that it may not signal, and on
// those that hang in the kernel.
func sweep(find func() []process) {
	for deadline := time.Now().Add(sweepTime); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		// Stop all processes before killing them, so that none can fork in between.
		stopped := map[int]bool{}
		for more := true; more && time.Now().Before(deadline); {
			more = false
			for _, p := range find() {
				if !stopped[p.pid] && p.signal(unix.SIGSTOP) {
					stopped[p.pid], more = true, true
				}
			}
		}
		if len(stopped) == 0 {
			return
		}
		for pid := range stopped {
			process{pid: pid}.signal(unix.SIGKILL)
		}
	}
}

// signal reports whether it has signalled p. This process may be outside the PID namespace that
// /proc shows, where kill(2) would take the ID for another process.
func (p process) signal(s unix.Signal) bool {
	fd, err := unix.Open("/proc/"+strconv.Itoa(p.pid), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return unix.PidfdSendSignal(fd, s, nil, 0) == nil
}

// findMarked returns the task's living marked processes except for spared, and counts the marked
// zombies whose parent is process 1.
func findMarked(spared int) (living []process, zombies int) {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil, 0
	}
	defer proc.Close()
	names, _ := proc.Readdirnames(-1)
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil || pid == os.Getpid() || pid == spared {
			continue
		}
		if b, _ := os.ReadFile("/proc/" + name + "/oom_score_adj"); strings.TrimSpace(string(b)) != marked {
			continue
		}
		const state, parent, session, threads = 0, 1, 3, 17 // after the name; see proc_pid_stat(5)
		b, _ := os.ReadFile("/proc/" + name + "/stat")
		switch f := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:])); {
		case len(f) <= threads:
		case f[state] != "Z" || f[threads] != "1": // The state is that of the first thread.
			id, _ := strconv.Atoi(f[session])
			living = append(living, process{pid, id})
		case f[parent] == "1":
			zombies++
		}
	}
	return living, zombies
}
