package dockerapi

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

const (
	// execKeptFor is how long the server keeps a command before its start and after its end.
	execKeptFor = 5 * time.Minute
	// execBytesMax bounds the memory of one caller's commands that do not run. Each command counts
	// with its size plus execOverhead, so about 2,000 usual commands fit.
	execBytesMax = 2 << 20
	execOverhead = 1 << 10
)

// exec is a command that a client creates, starts and inspects in separate requests.
type exec struct {
	id, container            string
	start                    *api.ExecStart
	terminal, stdout, stderr bool
	size                     *terminal
	detachKeys               []byte

	// execs.mu guards the fields below.
	progress execProgress
	expiry   *time.Timer
}

type execProgress struct {
	running bool
	code    *int // nil until the command has ended
}

// execs holds the commands of a server's callers. The zero value is ready to use.
type execs struct {
	mu sync.Mutex // guards the fields below
	// byCaller lists each caller's commands, oldest first. No caller can find another's command.
	byCaller map[string][]*exec
}

// add keeps a new command. If the caller has too many, add forgets the oldest that do not run.
func (all *execs) add(caller string, e *exec) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byCaller == nil {
		all.byCaller = map[string][]*exec{}
	}
	all.byCaller[caller] = append(all.byCaller[caller], e)
	e.expiry = time.AfterFunc(execKeptFor, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		all.forgetLocked(caller, e)
	})
	var surplus []*exec
	held := 0
	for _, old := range slices.Backward(all.byCaller[caller]) {
		if !old.progress.running {
			held += execOverhead + proto.Size(old.start)
		}
		if held > execBytesMax {
			surplus = append(surplus, old)
		}
	}
	for _, old := range surplus {
		all.forgetLocked(caller, old)
	}
}

// forgetLocked removes a command, unless the command runs.
func (all *execs) forgetLocked(caller string, e *exec) {
	if e.progress.running {
		return
	}
	e.expiry.Stop()
	if all.byCaller[caller] = slices.DeleteFunc(all.byCaller[caller], func(other *exec) bool { return other == e }); len(all.byCaller[caller]) == 0 {
		delete(all.byCaller, caller)
	}
}

func (all *execs) findLocked(caller, id string) (*exec, error) {
	for _, e := range slices.Backward(all.byCaller[caller]) {
		if e.id == id {
			return e, nil
		}
	}
	return nil, dockerError(http.StatusNotFound, "No such exec instance: %s; only the manager that has created an exec knows it, for %d minutes",
		warden.Clip(id), execKeptFor/time.Minute)
}

func (all *execs) find(caller, id string) (*exec, execProgress, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	e, err := all.findLocked(caller, id)
	if err != nil {
		return nil, execProgress{}, err
	}
	return e, e.progress, nil
}

// claim marks a command as running. Each command can be claimed once.
func (all *execs) claim(caller, id string) (*exec, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	e, err := all.findLocked(caller, id)
	switch {
	case err != nil:
		return nil, err
	case e.progress.running:
		return nil, dockerError(http.StatusConflict, "exec command %s is already running", e.id)
	case e.progress.code != nil:
		return nil, dockerError(http.StatusConflict, "exec command %s has already run", e.id)
	}
	e.progress.running = true
	return e, nil
}

// finish records the end of a claimed command. Only the first call counts.
func (all *execs) finish(e *exec, code int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if e.progress.running {
		e.progress = execProgress{code: &code}
		e.expiry.Reset(execKeptFor)
	}
}
