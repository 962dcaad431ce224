package main

import (
	"path/filepath"
	"time"

	"github.com/spf13/pflag"

	"warden"
	"warden/backup"
)

const backupEveryMin = time.Minute

// scheduleOptions holds the flags of `warden run` for scheduled backups.
type scheduleOptions backup.Plan

func (o *scheduleOptions) add(f *pflag.FlagSet) {
	f.StringVar(&o.Dir, "backup-dir", "", "directory to which this node writes encrypted backups while it is a manager (default: off)")
	f.DurationVar(&o.Every, "backup-every", time.Hour, "time between two periodic backups, at least 1m")
	f.IntVar(&o.Keep, "backup-keep", 48, "number of periodic backups to keep; the same limit applies separately to the backups that follow changes")
}

// plan checks the flags. stateDir is an absolute path. Errors: CodeUsage.
func (o scheduleOptions) plan(f *pflag.FlagSet, stateDir string) (backup.Plan, error) {
	refuse := func(flag, format string, args ...any) (backup.Plan, error) {
		return backup.Plan{}, warden.Errorf(warden.CodeUsage, "reading "+flag, format, args...)
	}
	switch {
	case o.Dir == "" && (f.Changed("backup-every") || f.Changed("backup-keep")):
		return refuse("flags", "--backup-every and --backup-keep need --backup-dir")
	case o.Dir == "":
		return backup.Plan{}, nil
	case o.Every < backupEveryMin:
		return refuse("--backup-every", "%s is shorter than %s", o.Every, backupEveryMin)
	case o.Keep < 1:
		return refuse("--backup-keep", "at least 1 backup must be kept")
	}
	var err error
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return refuse("--backup-dir", "%v", err)
	}
	if inside, err := filepath.Rel(stateDir, o.Dir); err == nil && filepath.IsLocal(inside) {
		return refuse("--backup-dir", "%s is in the state directory, so the backups would be lost with the state", o.Dir)
	}
	return backup.Plan(o), nil
}
