package store

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/store/auditlog"
)

// Seed is the state of a backup on its way to a new manager. Commands change it in memory under the
// usual rules, and Write stores the result. It is not safe for concurrent use.
type Seed struct {
	state   *State
	actor   *api.Actor
	now     time.Time
	start   audit.Tree
	audited [][]byte // the audit records of the commands so far
}

// NewSeed takes the state over, and notes in the audit log where the backup's history ends. start
// is the tree before the backup's first audit record. All commands get the actor and the time now.
func NewSeed(state *State, start audit.Tree, actor *api.Actor, now time.Time) (*Seed, error) {
	s := &Seed{state: state, actor: actor, now: now, start: start}
	if err := s.Apply("", cutNote(s.View(), s.View().Index())); err != nil {
		return nil, err
	}
	state.Reopen(start.Size() + 1)
	return s, nil
}

// View returns the state after the commands so far.
func (s *Seed) View() *View { return s.state.View() }

// Apply applies the operations as one command, and returns the rules' refusal if there is one.
func (s *Seed) Apply(action string, ops ...*api.Operation) error {
	cmd := NamedCommand(action, s.actor, ops...)
	cmd.TimeNs = s.now.UnixNano()
	data, err := proto.Marshal(cmd)
	if err != nil {
		return warden.Recode(warden.CodeInternal, "encoding a command", err)
	}
	result, _ := s.state.Apply(s.View().Index()+1, data)
	for _, line := range s.state.Audited() {
		s.audited = append(s.audited, bytes.Clone(line))
	}
	return resultError(result)
}

// Write creates the files of a manager that is the only member of its cluster. records must pass
// the backup's audit records to its argument, oldest first. Write returns CodeInitialized if a
// state exists. After any other failure, the caller should remove the directory.
func (s *Seed) Write(cfg Config, records func(func(line []byte) error) error) (err error) {
	const op = "writing the restored state"
	stores, err := openStores(cfg)
	if err != nil {
		return err
	}
	defer func() { err = warden.Wrap(op, errors.Join(err, stores.close())) }()
	if exists, err := raft.HasExistingState(stores.Logs, stores.Stable, stores.Snapshots); err != nil {
		return err
	} else if exists {
		return warden.Errorf(warden.CodeInitialized, "", "a state already exists")
	}
	log := auditlog.Open(auditlog.Config{
		ClusterID: cfg.ClusterID, NodeID: cfg.NodeID, Files: stores.Audit, Sealer: cfg.Sealer, Logger: cfg.Logger,
		// No raft log has these records, so a failed write makes the snapshot fail.
		Replay: func(context.Context, func([]byte) error) error { return nil },
	})
	defer log.Close()
	v := s.View()
	log.Reset(s.start, v.AuditFirst())
	if err := records(func(line []byte) error {
		log.Append([][]byte{line}, v.AuditFirst())
		return log.Health().Failure
	}); err != nil {
		return err
	}
	log.Append(s.audited, v.AuditFirst())
	// raft starts at term 0 without a stored term, so its first entries get term 1 as well.
	return snapshotAlone(cfg, stores, &snapshot{v, log}, 1)
}
