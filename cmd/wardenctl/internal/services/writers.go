package services

import (
	"time"

	"github.com/spf13/pflag"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/clients/specrule"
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

func (u *serviceChange) limitWriters(spec *api.ServiceSpec) {
	var w specrule.Writers
	set(u, "exclusive", &w.Exclusive, &u.writers.exclusive)
	set(u, "exclusive-lease", &w.Lease, &u.writers.lease)
	set(u, "shared-writes", &w.Shared, &u.writers.shared)
	w.Apply(spec)
}
