package audit

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"warden"
	"warden/audit"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/durable"
	"warden/remote"
)

// witness is what this machine remembers of a cluster's audit log: the newest checkpoint that it
// has verified. The file audit/CLUSTER.json beside the contexts holds the checkpoint's line, which
// includes the key.
type witness struct {
	path string
	kept *audit.Checkpoint // nil before the first verification
}

const witnessMax = 64 << 10 // bytes of the file

// openWitness reads the kept checkpoint of a cluster. If the file is damaged, it returns
// CodeCorrupt and a witness without a checkpoint.
func openWitness(cluster string) (witness, error) {
	const op = "reading the kept checkpoint"
	folder := remote.UserFolder()
	if folder == "" {
		return witness{}, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "this user has no folder for settings"),
			"set HOME, or name a folder in WARDEN_CONFIG")
	}
	if cluster == "" || strings.Trim(cluster, "0123456789abcdefghijklmnopqrstuvwxyz") != "" {
		return witness{}, warden.Errorf(warden.CodeInvalid, op, "the manager sent a malformed cluster ID")
	}
	w := witness{path: folder.Locate("audit", cluster+".json")}
	raw, err := ui.ReadFile(op, w.path, witnessMax)
	if warden.CodeOf(err) == warden.CodeNotFound {
		return w, nil
	}
	if err != nil {
		return w, err
	}
	if c, err := audit.ParseCheckpoint(ui.PlainText(raw)); err == nil && c.Key.Cluster() == cluster {
		w.kept = c
		return w, nil
	}
	return w, warden.Hint(warden.Errorf(warden.CodeCorrupt, op+" from "+w.path, "the file does not hold a valid checkpoint of this cluster"),
		"restore the file, or start again with `wardenctl audit verify --accept`")
}

// describe prints how the verified log relates to the kept checkpoint. broken is the result of
// Extends.
func (w witness) describe(out io.Writer, r audit.Result, broken error, accept bool) {
	switch {
	case w.kept == nil:
		fmt.Fprintln(out, "This machine has no earlier checkpoint of the cluster to compare with.")
		return
	case broken == nil:
		fmt.Fprintf(out, "The log extends the checkpoint for record %d, signed %s.\n", w.kept.Size, warden.FormatTime(w.kept.Time))
	case accept:
		fmt.Fprintf(out, "Accepted: %v. The earlier checkpoint moves to %s.\n", broken, w.evidence())
	}
	switch was, is := w.kept.Key, r.Last.Key; {
	case is.Epoch() > was.Epoch():
		fmt.Fprintf(out, "The cluster was recovered since: the epoch has changed from %d to %d, with a new key.\n", was.Epoch(), is.Epoch())
	case is.Epoch() == was.Epoch() && is.String() != was.String():
		fmt.Fprintf(out, "The key %s was replaced since, as happens when a manager is removed.\n", was.Name())
	}
}

// explain adds the advice to an error of Extends. It returns nil for nil.
func (w witness) explain(broken error) error {
	p, ok := errors.AsType[*audit.Problem](broken)
	if !ok {
		return broken
	}
	hint := "keep that file as evidence, and run this command through the other managers"
	switch p.Fault {
	case audit.Pruned:
		hint = fmt.Sprintf("that checkpoint is from %s. If the retention explains the pruning, run `wardenctl audit verify --accept`",
			warden.FormatTime(w.kept.Time))
	case audit.Recovered:
		hint = "if an admin has run `warden recover`, run `wardenctl audit verify --accept`; only earlier exports have the lost records"
	}
	return warden.Hint(warden.Wrap("comparing the log with "+w.path, broken), hint)
}

// evidence returns the path for a kept checkpoint that the log does not extend.
func (w witness) evidence() string {
	return fmt.Sprintf("%s.%d-%d.json", strings.TrimSuffix(w.path, ".json"), w.kept.Key.Epoch(), w.kept.Size)
}

// keep stores c for the next verification. If broken is set, the earlier checkpoint is saved too.
func (w witness) keep(c *audit.Checkpoint, broken bool) error {
	write := func(path string, c *audit.Checkpoint) error {
		return durable.WriteFile(path, append(audit.AppendCheckpoint(nil, c), '\n'), 0o600)
	}
	err := durable.MkdirPrivate(filepath.Dir(w.path))
	if err == nil && broken {
		err = write(w.evidence(), w.kept)
	}
	if err == nil {
		err = write(w.path, c)
	}
	return warden.Hint(warden.Wrap("keeping the checkpoint for the next verification", err), "name a writable folder in WARDEN_CONFIG")
}
