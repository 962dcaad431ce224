package discovery

import (
	"context"
	"time"

	"warden"
)

// A registry is a back end in which managers register.
type registry interface {
	// entry returns the entry of the manager with this name, without asking the back end.
	entry(name string) entry
}

// An entry is one manager's record in a registry. The record expires unless keep is repeated.
type entry interface {
	// keep makes sure that the record exists with this address, and extends its life.
	keep(ctx context.Context, address string) error
	// withdraw removes the record, if keep may have created one.
	withdraw(ctx context.Context) error
}

// Registers reports whether managers can register in the source.
func (s *Source) Registers() bool {
	_, ok := s.backend.(registry)
	return ok
}

// Register keeps the entry of the node nodeID equal to address() until ctx ends, and then withdraws
// the entry, which takes at most 3 seconds. While address returns "", there is no entry. An entry
// that the back end has lost is written again within 10 seconds. If the process is killed, the
// entry expires after about 30 seconds, or up to 60 in Consul; ZooKeeper applies its own bounds for
// sessions. The entry has the node ID as its key, and HOST:PORT as its value.
//
// Register passes the result of each attempt to report. It returns at once unless s.Registers().
func (s *Source) Register(ctx context.Context, nodeID string, address func() string, report func(error)) {
	r, ok := s.backend.(registry)
	if !ok {
		return
	}
	e := r.entry(nodeID)
	withdraw := func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.timing.leave)
		defer cancel()
		report(warden.Wrap("withdrawing this manager from "+s.text, e.withdraw(ctx)))
	}
	defer withdraw()
	var last string
	var due time.Time
	for again := true; again; again = warden.Sleep(ctx, s.timing.check) {
		now := address()
		switch {
		case now == "" && last != "":
			withdraw()
		case now != "" && (now != last || !time.Now().Before(due)):
			due = time.Now().Add(s.timing.ttl/3 - s.timing.check)
			one, cancel := context.WithTimeout(ctx, s.timing.find)
			err := e.keep(one, now)
			if cancel(); err != nil {
				due = time.Time{}
			}
			if ctx.Err() == nil {
				report(warden.Wrap("registering this manager in "+s.text, err))
			}
		}
		last = now
	}
}
