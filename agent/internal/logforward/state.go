package logforward

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"sync"
	"time"

	"warden"
	"warden/executor"
	"warden/internal/durable"
)

const (
	// savePeriod is how often changed positions are stored. After a crash of the daemon, the lines
	// of at most this period arrive twice.
	savePeriod = 5 * time.Second
	savePause  = 250 * time.Millisecond // the shortest time between two writes
	stateMax   = 64 << 20               // bytes
)

// state is the content of Config.StateFile, as JSON. It holds no output of a task.
type state struct {
	Tasks  []storedTask      `json:",omitempty"`
	Gaps   map[string]gap    `json:",omitempty"`
	Limits map[string]*limit `json:",omitempty"` // for the zones of Tasks
}

type storedTask struct {
	Source    source
	Positions map[string]position // by destination
	Removed   bool                `json:",omitempty"` // a log with this ID belongs to another task
}

// keepSaving stores the state until ctx ends. It stores a new feed soon, because the next daemon
// would not know whose log it finds if the task is removed meanwhile.
func (f *Forwarder) keepSaving(ctx context.Context) {
	for warden.Sleep(ctx, savePause) {
		period, cancel := context.WithTimeout(ctx, savePeriod-savePause)
		_ = executor.Await(period, f.grown) // Either way, it is time to save.
		cancel()
		f.expire()
		f.file.save(f.state)
	}
}

func (f *Forwarder) state() state {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := state{Gaps: maps.Clone(f.gaps), Limits: map[string]*limit{}}
	for _, t := range f.all() {
		if len(t.feeds) > 0 {
			positions := map[string]position{}
			for destination, fd := range t.feeds {
				positions[destination] = *fd.delivered.Load()
			}
			s.Tasks = append(s.Tasks, storedTask{t.source, positions, t.log == nil})
			if l := f.limits[t.Zone]; l != nil {
				s.Limits[t.Zone] = l
			}
		}
	}
	return s
}

// stateFile reads and writes a state. Its errors are only logged, because a lost or old state at
// worst makes lines arrive twice.
type stateFile struct {
	path   string
	logger *slog.Logger

	mu      sync.Mutex // held while the file is read or written; locked before Forwarder.mu
	has     []byte     // the file's content; nil if there is no file
	failing bool       // the last write has failed
}

func (s *stateFile) load() (stored state) {
	if s.path == "" {
		return state{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	if s.has, err = durable.ReadPrivate(s.path, stateMax); err == nil {
		err = json.Unmarshal(s.has, &stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.logger.Warn("could not read how far logs were forwarded, so lines may arrive twice", "error", err)
		return state{}
	}
	return stored
}

// save stores the current state if it has changed. An empty state needs no file.
func (s *stateFile) save(current func() state) {
	if s.path == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	data, err := json.Marshal(current())
	if string(data) == "{}" {
		data = nil
	}
	switch {
	case err != nil:
	case bytes.Equal(data, s.has):
		return
	case data == nil:
		err = durable.RemoveAll(s.path)
	default:
		err = durable.WriteFile(s.path, data, 0o600)
	}
	if err == nil {
		s.has = data
	} else if !s.failing {
		s.logger.Warn("could not store how far logs are forwarded, so lines may arrive twice after a restart", "error", err)
	}
	s.failing = err != nil
}
