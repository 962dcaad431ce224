package audit

import "golang.org/x/mod/sumdb/tlog"

// Extends checks that the verified log contains, unchanged, the records that Options.Kept covers.
// The check compares hashes and depends on no key. Call it only if Verify has succeeded.
//
// Errors: a *Problem with CodeCorrupt, whose fault is Pruned, Recovered or Forked.
func (r Result) Extends() error {
	kept, now := r.kept, r.Last
	var p *Problem
	switch {
	case kept == nil:
	case now.Key.epoch < kept.Key.epoch:
		p = problem(Forked, 0, 0, 0, "the log is of epoch %d, but the kept checkpoint is of epoch %d: this manager was left behind by a recovery", now.Key.epoch, kept.Key.epoch)
	case r.keptRoot == kept.Root:
	case r.keptRoot == tlog.Hash{} && kept.Size < r.First:
		p = problem(Pruned, 0, kept.Size+1, r.First-1, "%s pruned, so nothing links the log to the kept checkpoint for record %d", recordsAre(kept.Size+1, r.First-1), kept.Size)
	case now.Key.epoch > kept.Key.epoch:
		p = problem(Recovered, 0, 0, 0, "the cluster was recovered (epoch %d) and has lost some of the %d records that the kept checkpoint covers", now.Key.epoch, kept.Size)
	case now.Size < kept.Size:
		p = problem(Forked, 0, now.Size+1, kept.Size, "%s missing from the log, although the kept checkpoint proves that the log had %d records", recordsAre(now.Size+1, kept.Size), kept.Size)
	default:
		p = problem(Forked, 0, 0, 0, "the log was rewritten: its first %d records are not those that the kept checkpoint covers", kept.Size)
	}
	return p.err()
}
