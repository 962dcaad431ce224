package services

import (
	"time"

	"github.com/spf13/pflag"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
)

// writersChange holds the flags that say how many tasks may write to one folder.
type writersChange struct {
	exclusive, shared bool
	lease             time.Duration
}

func (u *serviceChange) addWriters(flags *pflag.FlagSet) {
	flags.BoolVar(&u.writers.exclusive, "exclusive", false,
		"let at most one task write to each volume, share and bind mount, as a database needs; --exclusive=false ends that")
	opt.Var(flags, &u.writers.lease, "exclusive-lease", "duration",
		"like --exclusive, and fail over without an admin: a node that has lost the managers for this long kills the task (0: no lease)",
		opt.ZeroOr(opt.ParseDuration))
	flags.BoolVar(&u.writers.shared, "shared-writes", false, "the tasks write to the same folders on purpose: do not warn of two writers")
}

// limitWriters applies the flags. Flags that contradict each other give a spec that
// api.ServiceSpec.CheckExclusive refuses. So does --shared-writes alone on an exclusive service,
// because the flag must not end a protection that it does not name.
func (u *serviceChange) limitWriters(spec *api.ServiceSpec) {
	t, w := spec.Task, u.writers
	if w.exclusive || w.lease != 0 {
		t.Exclusive, spec.SharedWrites = true, false
	}
	if u.given("exclusive") && !w.exclusive {
		t.Exclusive, t.LeaseNs = false, 0
	}
	set(u, "exclusive-lease", &t.LeaseNs, int64(w.lease))
	set(u, "shared-writes", &spec.SharedWrites, w.shared)
}
