package state

import (
	"maps"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store/state/internal/describe"
	"warden/store/state/internal/intern"
)

// State is the replicated state of a cluster. It takes encoded commands and returns their results,
// and it does no I/O. It is not safe for concurrent use.
type State struct {
	db     *db
	index  uint64 // raft index of the last command applied
	time   int64  // time of the last command in Unix nanoseconds; only resetTime lowers it
	stored int    // number of rows in the table requests
	counts map[api.Kind]int
	specs  intern.Specs
	cursors
	log     auditLog
	audited [][]byte // see Audited
	lines   []byte   // the memory of audited
	scratch describe.Scratch
}

// cursors are the values of the state that belong to no record. The first three say where the
// search for a free address block, node number and port starts, so that none is reused soon.
type cursors struct {
	nextBlock uint32 // an IPv4 address
	nextNode  uint32 // the last node number that was assigned
	nextPort  uint32
	// lastBackup is not in the cluster's record, where each backup would conflict with updates.
	lastBackup int64
}

// versionsKept limits the number of record versions in a stored result. The result of a command
// with more operations is stored without versions. Such commands come from the orchestrator and the
// dispatcher, which never repeat a request, and 10,000 results with 2,000 versions each would make
// up most of the state.
const versionsKept = 16

// New returns an empty state.
func New() *State {
	return &State{db: newDB(), counts: map[api.Kind]int{}}
}

// View returns an immutable copy of the current state.
func (s *State) View() *View {
	return &View{db: s.db, index: s.index, time: s.time, cursors: s.cursors, log: new(s.log)}
}

// Apply applies one committed command, either completely or not at all. It always returns a result,
// together with the keys of the records that changed. The outcome depends only on the arguments and
// the state, and no bytes make Apply panic. A command that fails to parse or fails CheckCommand
// only advances the index, and its result is not stored.
func (s *State) Apply(index uint64, data []byte) (*api.Result, []Key) {
	result, keys, _ := s.ApplyWithCause(index, data)
	return result, keys
}

// ApplyWithCause is like Apply, but also returns the error of the rule that refused the command,
// which may be a *Refusal. The state keeps only the text of this error. The cause is therefore nil
// if the result is the stored one of an earlier command with the same request ID. It is also nil if
// the command is malformed.
func (s *State) ApplyWithCause(index uint64, data []byte) (_ *api.Result, _ []Key, cause error) {
	s.index, s.audited = index, nil
	const op = "applying a command"
	if len(data) > warden.CommandBytes {
		return failed(index, warden.Errorf(warden.CodeTooLarge, op, "%d bytes; the limit is %d", len(data), warden.CommandBytes)), nil, nil
	}
	cmd := &api.Command{}
	// The error of protobuf is dropped because its text differs between builds, and all replicas
	// must give the same result.
	if proto.Unmarshal(data, cmd) != nil {
		return failed(index, warden.Errorf(warden.CodeCorrupt, op, "the bytes do not parse")), nil, nil
	}
	if err := CheckCommand(cmd); err != nil {
		return failed(index, err), nil, nil
	}
	s.time = max(s.time, cmd.GetTimeNs())

	if stored := first[*api.StoredResult](s.db, requests, byRequest, cmd.GetRequestId()); stored != nil {
		return stored.GetResult(), nil, nil
	}
	txn := s.db.edit()
	x := newTx(s, txn, index, s.time, cmd)
	result, keys := &api.Result{Index: index}, []Key(nil)
	cause = x.run()
	if cause != nil {
		txn = s.db.edit()
		result = failed(index, cause)
		s.record(describe.WithoutKeys(x.refusalRecords(cause), x.version()))
	} else {
		s.log.age = x.age
		s.record(describe.WithoutKeys(x.changeRecords(), x.version()))
		maps.DeleteFunc(x.written, func(k Key, _ Record) bool { return x.quiet[k] })
		result.Versions, keys, s.cursors, s.time = x.versions, sortedKeys(x.written), x.cursors, x.now
		for kind, n := range x.added {
			s.counts[kind] += n
		}
	}
	kept := result
	if len(kept.GetVersions()) > versionsKept {
		kept = &api.Result{Index: result.GetIndex()}
	}
	s.keep(txn, &api.StoredResult{RequestId: cmd.GetRequestId(), Result: kept})
	s.db = txn.commit()
	return result, keys, cause
}

// keep stores a result. If more than warden.RequestsKept results are then stored, it removes the
// oldest.
func (s *State) keep(txn *db, r *api.StoredResult) {
	s.stored++
	if s.stored > warden.RequestsKept {
		txn.delete(requests, txn.least(indexOf(requests, bySeq)).(*api.StoredResult).GetRequestId())
		s.stored--
	}
	txn.put(requests, r)
}

// failed returns the result of a refused command. Releases must agree on its code, which enters the
// audit log. They may word its text and hint differently, because only the caller reads those.
func failed(index uint64, err error) *api.Result {
	return &api.Result{Index: index, Code: string(warden.CodeOf(err)), Text: err.Error(), Hint: warden.HintOf(err)}
}
