// Package audit has the commands that search, export and verify the audit log.
package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/lazy"
)

func auditLsCommand(c *cli.Run) *cobra.Command {
	var (
		f       cli.ListFlags
		request = &api.SearchAuditRequest{}
		tail    = int64(-1)
	)
	cmd := f.Ls(&cobra.Command{
		Short: "List records of the audit log",
		Long: `List the records of the audit log that meet all filters, the oldest first. A record has one line for each of its
objects.

--object finds removed objects, too, and what belongs to an object: the versions and exposures of a secret, and the exposures and
volumes of a node. An exposure says that a node has received a version of a secret.`,
		Example: `  wardenctl audit ls --object service/web --since 7d
  wardenctl audit ls --operator alice
  wardenctl audit ls --object secret/db-password --kind exposure
  wardenctl audit ls --denied --tail 20`,
		RunE: c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) (err error) {
			if err := cli.CheckPeriod(request.SinceNs, request.UntilNs); err != nil {
				return err
			}
			if request.Zone != "" { // The log also has the records of removed zones.
				cli.Zones{request.Zone}.Doubt(ctx, c, d, f.Local)
			}
			request.Local, request.Tail = f.Local, uint64(max(0, tail))
			l := ui.Listing{Key: "Number", Rows: ui.RowsOf(nil),
				Shown: []string{"Number", "Time", "Operator", "Address", "Via", "Action", "Result", "Object", "Details"},
				Fields: []string{"Number", "Time", "Operator", "Address", "Via", "Action", "Result", "Object", "Details", "Count",
					"Kind", "ID", "Name", "Zones", "Change", "Node", "Version", "KeyID", "RequestID", "Person"}}
			if tail != 0 {
				l.Rows = auditRows(c, searchAudit(ctx, d, request), f.NoTrunc || f.Format == "json", f.Quiet)
			}
			return f.Print(c, l)
		}),
	})
	flags := cmd.Flags()
	flags.Lookup("quiet").Usage = "print only the numbers of the records"
	flags.Lookup("no-trunc").Usage = "show all details, do not shorten IDs and hashes, and keep each row on one line"
	cli.PeriodFlags(flags, "records", &request.SinceNs, &request.UntilNs)
	opt.Var(flags, &request.Operator, "operator", "NAME",
		"show only what this operator did, by name or ID; also uid, system, node, or KIND:NAME as in the table; "+
			"for OIDC also ISSUER:SUBJECT, or the person's name", notEmpty)
	opt.Var(flags, &request.Object, "object", "[KIND/]NAME", "show only records about this object, by name or ID",
		func(s string) (reference string, err error) {
			request.ObjectKind, reference, err = parseObject(s)
			return reference, err
		})
	opt.Var(flags, &request.Kind, "kind", "KIND", "show only objects of this kind: "+strings.Join(auditKinds(), ", "), parseAuditKind)
	opt.Var(flags, &request.Zone, "zone", "ZONE", "show only objects in this zone", notEmpty)
	opt.Var(flags, &request.Action, "action", "WORDS",
		`show only actions that start with these words, such as "remove" or "update service"`, notEmpty)
	flags.BoolVar(&request.Denied, "denied", false, "show only refusals")
	flags.VarP(&opt.Parsed[int64]{Value: &tail, Kind: "N|all", Parse: opt.ParseTail}, "tail", "n",
		"show only the last N matching records (default all)")
	cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(auditKinds(), cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// notEmpty refuses an empty filter, which an unset variable of a script would turn into no filter.
func notEmpty(s string) (string, error) {
	if s == "" {
		return "", errors.New("it must not be empty")
	}
	return s, nil
}

// auditKind returns the word for a kind, such as "secret-version".
func auditKind(kind api.Kind) string {
	if kind == 0 {
		return ""
	}
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(kind.String(), "KIND_")), "_", "-")
}

// auditKinds returns the sorted words for the kinds that records mention.
func auditKinds() (words []string) {
	for kind := range api.Kind_name {
		if kind != 0 && api.Kind(kind) != api.Kind_KIND_ADDRESS_BLOCK && api.Kind(kind) != api.Kind_KIND_CHARTER_ITEM {
			words = append(words, auditKind(api.Kind(kind)))
		}
	}
	slices.Sort(words)
	return words
}

func parseAuditKind(word string) (api.Kind, error) {
	if !slices.Contains(auditKinds(), word) {
		return 0, errors.New("the kinds are " + strings.Join(auditKinds(), ", "))
	}
	return api.Kind(api.Kind_value["KIND_"+strings.ToUpper(strings.ReplaceAll(word, "-", "_"))]), nil
}

// parseObject parses [KIND/]NAME. The ID of a volume or a version also has a slash, after an ID.
func parseObject(s string) (kind api.Kind, reference string, err error) {
	if word, rest, ok := strings.Cut(s, "/"); ok && !warden.ValidID(word) {
		if kind, err = parseAuditKind(word); err != nil {
			return 0, "", err
		}
		s = rest
	}
	reference, err = notEmpty(s)
	return kind, reference, err
}

// searchAudit yields the pieces of the answer. --timeout applies to the wait for each piece.
func searchAudit(ctx context.Context, d *cli.Daemon, r *api.SearchAuditRequest) iter.Seq2[*api.SearchAuditReply, error] {
	return func(yield func(*api.SearchAuditReply, error) bool) {
		wait, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		late := time.AfterFunc(cmp.Or(d.Patience, 1<<62), func() { cancel(context.DeadlineExceeded) })
		defer late.Stop()
		stream, err := d.Control.SearchAudit(wait, r)
		for err == nil {
			var piece *api.SearchAuditReply
			if piece, err = stream.Recv(); err == nil {
				if late.Stop(); !yield(piece, nil) {
					return
				}
				late.Reset(cmp.Or(d.Patience, 1<<62))
			}
		}
		switch {
		case errors.Is(err, io.EOF):
		case context.Cause(wait) == context.DeadlineExceeded:
			yield(nil, status.FromContextError(context.DeadlineExceeded).Err())
		default:
			yield(nil, err)
		}
	}
}

// auditRows yields a row for each object of each record, or for each record if perRecord is set.
// Empty pieces are left out, because the first piece sets the widths of the table's columns.
func auditRows(c *cli.Run, pieces iter.Seq2[*api.SearchAuditReply, error], whole, perRecord bool) iter.Seq2[[]ui.Row, error] {
	return func(yield func([]ui.Row, error) bool) {
		found := false
		for piece, err := range pieces {
			if ns := piece.GetKeptSinceNs(); ns != 0 {
				c.Note("retention has removed the records before %s", ui.Moment(ns))
			}
			var rows []ui.Row
			for _, r := range piece.GetRecords() {
				objects := r.GetObjects()
				if len(objects) == 0 || perRecord {
					objects = []*api.AuditObject{nil}
				}
				for _, o := range objects {
					rows = append(rows, auditRow(r, o, piece.GetHostnames(), whole))
				}
			}
			if found = found || len(rows) > 0; (len(rows) > 0 || err != nil) && !yield(rows, err) {
				return
			}
		}
		if !found {
			yield(nil, nil) // prints the header
		}
	}
}

// auditRow returns the row for one object of a record. o may be nil. Pure.
func auditRow(r *api.AuditRecord, o *api.AuditObject, hostnames map[string]string, whole bool) ui.Row {
	id, at := ui.ShortID, ui.Moment(r.GetTimeNs())
	if whole {
		id, at = func(s string) string { return s }, dockerview.Stamp(r.GetTimeNs())
	}
	actor, result, object := r.GetActorName(), cmp.Or(r.GetCode(), "ok"), auditKind(o.GetKind())
	if kind := r.GetActorKind(); kind != "operator" {
		actor = strings.TrimSuffix(kind+":"+actor, ":")
	}
	if r.GetCount() > 1 {
		result += fmt.Sprintf(" (%d times)", r.GetCount())
	}
	if name := cmp.Or(o.GetName(), id(o.GetId())); name != "" {
		object += "/" + name
	}
	details := auditDetails(o, whole)
	if r.GetCode() != "" && len(o.GetZones()) > 0 && o.Field("zone") == nil {
		details = strings.TrimSpace("zone=" + strings.Join(o.GetZones(), ",") + " " + details)
	}
	// No other list has the ID of a removed node, and a new node may have taken its name.
	if o.GetKind() == api.Kind_KIND_TOMBSTONE && o.GetId() != "" {
		details = strings.TrimSpace(details + " id=" + o.GetId())
	}
	// A refusal is usually recorded within a second or two.
	if ns := r.GetOccurredNs(); ns != 0 && (whole || time.Duration(r.GetTimeNs()-ns).Abs() > 5*time.Second) {
		details = strings.TrimSpace("occurred=" + ui.Moment(ns) + " " + details)
	}
	if person := r.GetPerson(); person != "" {
		details = strings.TrimSpace("person=" + strconv.Quote(person) + " " + details)
	}
	return ui.Row{"Number": strconv.FormatUint(r.GetNumber(), 10), "Time": at, "Operator": actor, "Address": r.GetAddress(),
		"Via": cmp.Or(hostnames[r.GetVia()], id(r.GetVia())), "Action": r.GetAction(), "Result": result, "Object": object, "Details": details,
		"Count": strconv.FormatUint(max(1, r.GetCount()), 10), "Kind": auditKind(o.GetKind()), "ID": o.GetId(), "Name": o.GetName(),
		"Zones": strings.Join(o.GetZones(), ","), "Change": o.GetChange(), "Node": strings.Join(o.Field("hostname"), ""),
		"Version": strings.Join(o.Field("secret_version"), ""), "KeyID": r.GetKeyId(), "RequestID": r.GetRequestId(), "Person": r.GetPerson()}
}

// longHash matches an ID or a hash, and its group is the part that a table shows.
var longHash = lazy.Regexp(`\b([0-9a-z]{12})(?:[0-9a-z]{13}|[0-9a-f]{52})\b`)

// changeFields lists the fields that describe a change itself, and so have no old value.
var changeFields = []string{"changed", "variables", "labels", "removed_keys", "egress_added", "egress_removed", "run", "commit"}

// auditDetails returns the fields of an object as NAME=VALUE, or as NAME=OLD->NEW. Unless whole is
// set, an update shows only what it has changed, and IDs and hashes are shortened. Pure.
func auditDetails(o *api.AuditObject, whole bool) string {
	has := func(name string) bool {
		return slices.ContainsFunc(o.GetFields(), func(f *api.AuditField) bool { return f.GetName() == name })
	}
	var parts []string
	for _, f := range o.GetFields() {
		name, isOld := strings.CutPrefix(f.GetName(), "old_")
		value := strings.Join(f.GetValues(), ",")
		switch {
		case isOld && has(name):
			continue
		case isOld && o.GetChange() == "update":
			value += "->none"
		case has("old_"+name) && !isOld:
			value = cmp.Or(strings.Join(o.Field("old_"+name), ","), "none") + "->" + value
		case isOld:
			name = f.GetName()
		case !whole && o.GetChange() == "update" && !slices.Contains(changeFields, name) && !strings.HasPrefix(name, "issued_"):
			continue
		}
		if !whole && len(value) >= 25 && name != "hostname" {
			value = longHash().ReplaceAllString(value, "$1")
		}
		parts = append(parts, name+"="+value)
	}
	if o.GetChange() == "remove" {
		parts = slices.Insert(parts, 0, "removed")
	}
	return strings.Join(parts, " ")
}

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("audit", "Read, export and verify the audit log",
		"  wardenctl audit ls --since 1d\n  wardenctl audit verify",
		auditLsCommand(c), exportCommand(c), verifyCommand(c), keyCommand(c))
}
