// Package core is what all handlers of the operator's API share: the authorised call, its view of
// the state, and the changes that it commits. A Caller gets a Call only if the policy allows it. A
// handler reads through Call.Seen, which hides the zones that the caller may not see, and changes
// the state through Call.Commit, which takes effect once for a request ID. The package forwards a
// call to the leader, and records refusals in the audit log. It knows no handler.
package core

import (
	"reflect"
	"sync"

	"warden/api"
	"warden/control/internal/guarded"
	"warden/internal/access/callrule"
	"warden/store"
)

// Server is what all calls of one manager share. Safe for concurrent use.
type Server struct {
	Config
	Limits   *Limits
	notes    *notes
	charters guarded.Charters
	kept     sync.Map // by reflect.Type; see Kept
}

// New returns a Server.
func New(cfg Config) *Server {
	return &Server{Config: cfg, Limits: newLimits(), notes: &notes{wake: make(chan struct{}, 1)}}
}

// Kept returns this manager's only value of type T, which starts as the zero value. A package keeps
// its locks and caches there, under types of its own.
func Kept[T any](s *Call) *T {
	v, ok := s.kept.Load(reflect.TypeFor[T]())
	if !ok {
		v, _ = s.kept.LoadOrStore(reflect.TypeFor[T](), new(T))
	}
	return v.(*T)
}

// Call is an authorised call. Only decide creates one, and every handler needs one.
type Call struct {
	*Server
	Actor   *api.Actor
	Rule    *callrule.Rule
	Request Request // empty where the call changes nothing and is answered here
	// Grants are the operator's grants when the call was authorised. They are nil at the local
	// socket, but also for an operator who has none: ask Limited first.
	Grants []*api.Grant
	// Trial is set while services.CheckPlan makes the call. The call then reads and changes only
	// this copy of the state.
	Trial *store.Trial
	// CheckPlan finds the cause of a refusal by leaving out parts of a service. During that search,
	// WholeTask is the original task spec. Otherwise it is nil.
	WholeTask *api.TaskSpec
}
