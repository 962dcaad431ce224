package state

import (
	"maps"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Trial is a private copy of the state on which commands can be tried. The rules judge a command as
// they would in the log, but nothing is replicated, stored or audited. A Trial is immutable.
type Trial struct {
	view   *View
	counts map[api.Kind]int
}

// Trial returns a copy of the whole state, even if the view is narrowed. It shares all records with
// the view. Its cost is that of counting the services, networks, secrets, configs, zones and
// operators; the limits on the numbers of other records do not hold in the copy.
func (v *View) Trial() *Trial {
	t := &Trial{view: v.Whole(), counts: map[api.Kind]int{}}
	for _, kind := range []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_NETWORK, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG,
		api.Kind_KIND_ZONE, api.Kind_KIND_OPERATOR} {
		for range every[Record](t.view.txn(), kind) {
			t.counts[kind]++
		}
	}
	return t
}

// View returns the state of the trial.
func (t *Trial) View() *View { return t.view }

// Apply returns the state after the command, or the error with which the rules refuse it.
func (t *Trial) Apply(cmd *api.Command) (*Trial, *api.Result, error) {
	if n := proto.Size(cmd); n > warden.CommandBytes {
		return nil, nil, warden.Errorf(warden.CodeTooLarge, "trying a command", "%d bytes; the limit is %d", n, warden.CommandBytes)
	}
	if err := CheckCommand(cmd); err != nil {
		return nil, nil, err
	}
	v := t.view
	s := &State{db: v.db, index: v.index + 1, time: v.time, counts: maps.Clone(t.counts), cursors: v.cursors, log: *v.log}
	// The rules change the records.
	x := newTx(s, s.db.edit(), s.index, s.time, proto.CloneOf(cmd))
	if err := x.run(); err != nil {
		return nil, nil, err
	}
	s.db = x.txn.commit()
	s.cursors = x.cursors
	for kind, n := range x.added {
		s.counts[kind] += n
	}
	return &Trial{view: s.View(), counts: s.counts}, &api.Result{Index: s.index, Versions: x.versions}, nil
}
