package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"warden/api"
)

// Intended names the call that a command stands for, if the command looks its object up first. If
// the object is hidden from the operator, the audit log gives the lookup the action of that call.
// The lookups of other commands have the action "inspect".
var Intended = map[string]string{
	"service update":       api.Control_UpdateService_FullMethodName,
	"service scale":        api.Control_ScaleService_FullMethodName,
	"service rollback":     api.Control_RollBackService_FullMethodName,
	"service rebalance":    api.Control_RebalanceService_FullMethodName,
	"service rm":           api.Control_RemoveService_FullMethodName,
	"service logs":         api.Control_Logs_FullMethodName,
	"service exec":         api.Control_Exec_FullMethodName,
	"stack logs":           api.Control_Logs_FullMethodName,
	"task logs":            api.Control_Logs_FullMethodName,
	"task exec":            api.Control_Exec_FullMethodName,
	"secret rotate":        api.Control_RotateSecret_FullMethodName,
	"registry logout":      api.Control_RemoveSecret_FullMethodName,
	"node update":          api.Control_UpdateNode_FullMethodName,
	"node promote":         api.Control_UpdateNode_FullMethodName,
	"node demote":          api.Control_UpdateNode_FullMethodName,
	"node approve":         api.Control_ApproveNode_FullMethodName,
	"node rm":              api.Control_RemoveNode_FullMethodName,
	"image ls":             api.Control_Images_FullMethodName,
	"image prune":          api.Control_Images_FullMethodName,
	"volume create":        api.Control_CreateVolume_FullMethodName,
	"volume confirm":       api.Control_CreateVolume_FullMethodName,
	"volume backup":        api.Control_BackUpVolume_FullMethodName,
	"volume restore":       api.Control_RestoreVolume_FullMethodName,
	"volume revert":        api.Control_RestoreVolume_FullMethodName,
	"volume move":          api.Control_MoveVolumes_FullMethodName,
	"service accept-empty": api.Control_AcceptEmptyVolumes_FullMethodName,
	"zone update":          api.Control_UpdateZone_FullMethodName,
	"operator update":      api.Control_UpdateOperator_FullMethodName,
}

type purposeKey struct{}

// lookingUpFor returns a context whose lookups serve the command.
func lookingUpFor(ctx context.Context, cmd *cobra.Command) context.Context {
	_, words, _ := strings.Cut(cmd.CommandPath(), " ")
	if Intended[words] == "" {
		return ctx
	}
	return context.WithValue(ctx, purposeKey{}, &api.Purpose{Method: Intended[words]})
}

// Incidentally returns a context for looking up an object that the user has not named.
func Incidentally(ctx context.Context) context.Context {
	return context.WithValue(ctx, purposeKey{}, &api.Purpose{Incidental: true})
}

// purposeOf returns the purpose of the lookups under ctx, or nil.
func purposeOf(ctx context.Context) *api.Purpose {
	p, _ := ctx.Value(purposeKey{}).(*api.Purpose)
	return p
}

// ReportMiss looks up objects that the user has named and that were not in a list. The manager
// records the attempt if an object is hidden. The answer is of no use, so errors are dropped.
func (d *Daemon) ReportMiss(ctx context.Context, kind api.Kind, references ...string) {
	_, _ = d.List(ctx, kind, true, references...)
}
