package main

import (
	"path/filepath"

	"github.com/spf13/pflag"

	"warden"
	"warden/daemon"
	"warden/guard"
)

// guardOptions holds the flags with which a host joins a guarded zone.
type guardOptions struct{ pin, keyFile string }

func (o *guardOptions) add(f *pflag.FlagSet) {
	f.StringVar(&o.pin, "guard", "", "pin of the guarded zone that a new daemon joins with --join-token-file; after the join, only \"wardenctl swarm guard\" changes pin and key")
	f.StringVar(&o.keyFile, "guard-key", "", "file with the zone key for --guard; the daemon needs the file only until it has joined")
}

// configure refuses empty values, because a host whose template has lost them would otherwise join
// unguarded.
func (o guardOptions) configure(f *pflag.FlagSet, cfg *daemon.Config) (err error) {
	const op = "reading --guard and --guard-key"
	switch {
	case !f.Changed("guard") && !f.Changed("guard-key"):
		return nil
	case o.pin == "" || o.keyFile == "":
		return warden.Errorf(warden.CodeUsage, op, "a guarded host needs both a pin and a key file")
	case o.keyFile == "-" || guard.QuotesKey(o.keyFile): // The log and the status name the file.
		return warden.Hint(warden.Errorf(warden.CodeUsage, op, "--guard-key needs the name of a file"), "write the zone key to a file, and name that file")
	case cfg.JoinTokenFile == "":
		return warden.Hint(warden.Errorf(warden.CodeUsage, op, "these flags are for a daemon that joins by itself"), "add --join-token-file, or give the flags to `wardenctl swarm join`")
	}
	if cfg.GuardPin, err = guard.ParsePin(o.pin); err != nil {
		return warden.Hint(warden.Recode(warden.CodeUsage, "reading --guard", err), warden.HintOf(err))
	}
	cfg.GuardKeyFile, err = filepath.Abs(o.keyFile)
	return warden.Recode(warden.CodeUsage, op, err)
}
