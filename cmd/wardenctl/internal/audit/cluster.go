package audit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
)

// verifyCluster verifies the log of the manager that d leads to, and compares it with the kept
// checkpoint and with the other managers.
func verifyCluster(ctx context.Context, c *cli.Run, d *cli.Daemon, accept, strict bool) error {
	cluster, err := d.ClusterRecord(ctx, true)
	if err != nil {
		return err
	}
	// A manager must not escape the kept checkpoint by naming another cluster.
	if d.Remote != nil && d.Remote.Context().ClusterID != cluster.GetId() {
		return warden.Errorf(warden.CodeWrongCluster, "verifying the audit log",
			"the manager sent the record of another cluster than that of context %s", d.Context)
	}
	w, err := openWitness(cluster.GetId())
	if err != nil && (!accept || warden.CodeOf(err) != warden.CodeCorrupt) {
		return err
	}
	var pruning audit.Pruning
	result, err := verifyLog(ctx, d, cluster, w.kept, &pruning)
	if err != nil {
		return err
	}
	writeVerified(c.Stdout, result)
	broken := result.Extends()
	w.describe(c.Stdout, result, broken, accept)
	if pruning.Restored(result) {
		c.Printf("The cluster was restored from a backup without the records before %d.\n", result.First)
	}
	var early error
	if why := pruning.Early(result, cluster.AuditRetention(), time.Now()); why != "" {
		early = doubt(c, strict, why, "compare the log with your exports, which alone have the pruned records")
	}
	copies, err := auditCopies(ctx, d, result.Last.Size)
	if err != nil {
		return ui.Join(w.explain(broken), early, err)
	}
	failed, disputed := writeCopies(c.Stdout, copies, result.Last)
	failed = ui.Join(early, failed)
	switch {
	case broken != nil && !accept:
		return ui.Join(w.explain(broken), failed)
	case disputed: // This log may be the wrong one.
		return failed
	}
	return ui.Join(failed, w.keep(result.Last, broken != nil))
}

// verifyLog verifies an export while it arrives. It trusts the keys in the cluster's record.
func verifyLog(ctx context.Context, d *cli.Daemon, cluster *api.Cluster, kept *audit.Checkpoint, pruning *audit.Pruning) (audit.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	from, to := io.Pipe()
	var exporting sync.WaitGroup
	defer exporting.Wait()
	defer from.Close()
	defer cancel()
	exporting.Go(func() { // ends with ctx and the pipe
		to.CloseWithError(exportAudit(ctx, d, &api.ExportAuditRequest{}, d.Patience, func(piece []byte) error {
			_, err := to.Write(piece)
			return err
		}))
	})
	id, asked := cluster.GetId(), false
	var lookup error
	result, err := audit.Verify(from, audit.Options{Kept: kept, Record: pruning.Record, Trust: func(key audit.Key) bool {
		known := func() bool {
			return slices.ContainsFunc(cluster.GetAuditKeys(), func(k *api.AuditKey) bool { return k.GetVerifier() == key.String() })
		}
		if !known() && !asked { // The key may be newer than the record.
			asked = true
			cluster, lookup = d.ClusterRecord(ctx, true)
		}
		return known() && key.Cluster() == id
	}})
	if _, ok := errors.AsType[*audit.Problem](err); ok {
		err = warden.Hint(warden.Wrap("verifying the log that "+d.To.Name+" sent", err),
			"save the evidence with `wardenctl audit export`, and run this command through another manager")
	}
	return result, cmp.Or(lookup, err)
}

// auditCopies returns the managers' reports. Their check takes as long as the log requires, so
// --timeout applies to a second call that asks whether the manager still answers.
func auditCopies(ctx context.Context, d *cli.Daemon, size uint64) ([]*api.AuditCopy, error) {
	patience := d.Patience
	d.Patience = 0
	ctx, cancel := context.WithCancelCause(ctx)
	var probing sync.WaitGroup
	defer probing.Wait()
	defer cancel(nil)
	probing.Go(func() { // ends with ctx
		for patience > 0 && warden.Sleep(ctx, time.Second) {
			probe, done := context.WithTimeout(ctx, patience)
			_, err := d.Control.WhoAmI(probe, &api.WhoAmIRequest{})
			if done(); cli.Code(err) == warden.CodeTimeout {
				cancel(err)
			}
		}
	})
	reply, err := d.Control.CheckAudit(ctx, &api.CheckAuditRequest{Size: size})
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return reply.GetCopies(), nil
}

// writeCopies prints a table of the managers. It returns an error for each manager whose copy is
// not known to match the checkpoint, and whether any manager has another history.
func writeCopies(w io.Writer, copies []*api.AuditCopy, want *audit.Checkpoint) (failed error, disputed bool) {
	table := "ID\tMANAGER\tCOPY\n"
	for _, c := range copies {
		op, state := "checking the audit log on manager "+c.GetHostname(), "same"
		var err error
		switch {
		case c.GetSilence() != "":
			state, err = "unreachable", warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the manager is unreachable: %s", c.GetSilence()),
				"start or unlock the manager, and verify again; `wardenctl status` shows its state")
		case c.GetDamage() != "":
			state, err = "damaged", warden.Hint(warden.Errorf(warden.CodeCorrupt, op, "the copy is damaged: %s", c.GetDamage()),
				"the manager fetches missing records from the others by itself; `wardenctl status` on that manager shows the progress")
		case len(c.GetRoot()) == 0:
			state, err = "lags",
				warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the manager lags: it has %d of %d records", c.GetSize(), want.Size),
					"verify again when `wardenctl status` shows that the manager has caught up")
		case !bytes.Equal(c.GetRoot(), want.Root[:]):
			disputed = true
			state, err = "differs",
				warden.Hint(warden.Errorf(warden.CodeCorrupt, op, "the first %d records differ from those that were verified", want.Size),
					"one of the two managers is compromised or faulty: run `wardenctl audit export` on each, and compare the records")
		}
		table += fmt.Sprintf("%s\t%s\t%s\n", ui.Clean(ui.ShortID(c.GetNodeId())), ui.Clean(c.GetHostname()), state)
		failed = ui.Join(failed, err)
	}
	fmt.Fprintln(w)
	return ui.Join(failed, ui.WriteTable(w, table, 0)), disputed
}
