package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
)

// eventKinds are the words of --filter type=.
var eventKinds = map[string]api.Kind{
	"cluster":        api.Kind_KIND_CLUSTER,
	"node":           api.Kind_KIND_NODE,
	"tombstone":      api.Kind_KIND_TOMBSTONE,
	"zone":           api.Kind_KIND_ZONE,
	"token":          api.Kind_KIND_TOKEN,
	"service":        api.Kind_KIND_SERVICE,
	"task":           api.Kind_KIND_TASK,
	"secret":         api.Kind_KIND_SECRET,
	"secret-version": api.Kind_KIND_SECRET_VERSION,
	"config":         api.Kind_KIND_CONFIG,
	"volume":         api.Kind_KIND_VOLUME,
	"config-version": api.Kind_KIND_CONFIG_VERSION,
	"exposure":       api.Kind_KIND_EXPOSURE,
}

func EventsCommand(c *cli.Run) *cobra.Command {
	var (
		raw          []string
		format       string
		since, until int64
		keys         = []string{"type", "event", "id", "name"}
	)
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Show changes of the cluster as they happen",
		Long: `Show changes as this manager applies them, until you press Ctrl-C, or until --timeout or --until ends.

With --since or --until, past events from the audit log come first. The log leaves out tasks and what nodes report about themselves, so these
have no past events. "wardenctl audit ls" also shows who made a change.`,
		Example: `  wardenctl events
  wardenctl events --since 1h --until 0s
  wardenctl events --filter type=node --filter type=task --format '{{.Type}} {{.Action}} {{.Name}}'`,
		Args: opt.Takes(0, 0),
		RunE: c.Streaming(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			f, err := opt.ParseFilters(raw, keys...)
			if err != nil {
				return err
			}
			request, err := eventsRequest(f)
			if err != nil {
				return err
			}
			if request.SinceNs, request.UntilNs = since, until; since != 0 || until != 0 {
				if err := cli.CheckPeriod(since, until); err != nil {
					return err
				}
			}
			stream, err := d.Control.Events(ctx, request)
			if err != nil {
				return err
			}
			for {
				event, err := stream.Recv()
				switch {
				case errors.Is(err, io.EOF):
					return nil
				case err != nil:
					return err
				case !eventFits(event, f):
					continue
				}
				if err := writeEvent(c.Stdout, event, format); err != nil {
					return err
				}
			}
		}),
	}
	cmd.Flags().StringArrayVarP(&raw, "filter", "f", nil,
		"show only events that match `KEY=VALUE` (repeatable); keys: "+strings.Join(keys, ", "))
	cli.PeriodFlags(cmd.Flags(), "events", &since, &until)
	cmd.Flags().StringVar(&format, "format", "", "format the output with a Go `TEMPLATE`, such as \"{{.Type}} {{.ID}}\", or as \"json\"")
	return cmd
}

// eventsRequest builds a request with the filters that the manager can apply. Errors: CodeUsage.
// Pure.
func eventsRequest(f opt.Filters) (*api.EventsRequest, error) {
	request := &api.EventsRequest{}
	for _, w := range f["type"] {
		kind, ok := eventKinds[w]
		if !ok {
			words := slices.Sorted(maps.Keys(eventKinds))
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --filter", "there is no event type %q", w),
				"use one of "+strings.Join(words, ", "))
		}
		request.Kinds = append(request.Kinds, kind)
	}
	return request, nil
}

// eventFits applies the remaining filters. A resync event, which reports missed changes, always
// passes. Pure.
func eventFits(e *api.Event, f opt.Filters) bool {
	return e.GetAction() == "resync" ||
		f.Fits("event", opt.Word(e.GetAction())) && f.Fits("id", opt.Prefix(e.GetId())) && f.Fits("name", opt.Prefix(e.GetName()))
}

func kindWord(kind api.Kind) string {
	for w, k := range eventKinds {
		if k == kind {
			return w
		}
	}
	return "cluster"
}

// writeEvent prints one event: "TIME type action ID (name=…, detail)", or by the template. Errors:
// CodeUsage.
func writeEvent(w io.Writer, e *api.Event, format string) error {
	if format != "" {
		l := ui.Listing{
			Fields: []string{"Time", "Type", "Action", "ID", "Name", "Detail", "Index"},
			Rows: ui.RowsOf([]ui.Row{{"Time": dockerview.Stamp(e.GetTimeNs()), "Type": kindWord(e.GetKind()), "Action": e.GetAction(),
				"ID": e.GetId(), "Name": e.GetName(),
				"Detail": e.GetDetail(), "Index": fmt.Sprint(e.GetIndex())}}),
		}
		return l.Write(w, strings.TrimPrefix(format, "table "))
	}
	details := []string{}
	if e.GetName() != "" {
		details = append(details, "name="+e.GetName())
	}
	if e.GetDetail() != "" {
		details = append(details, e.GetDetail())
	}
	line := fmt.Sprintf("%s %s %s %s", time.Unix(0, e.GetTimeNs()).UTC().Format("2006-01-02T15:04:05.000000000Z07:00"), kindWord(e.GetKind()),
		e.GetAction(), e.GetId())
	if len(details) > 0 {
		line += " (" + strings.Join(details, ", ") + ")"
	}
	_, err := fmt.Fprintln(w, ui.Clean(line))
	return ui.WriteFailed(err)
}
