package tasks

import (
	"context"
	"strconv"
	"strings"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
)

const nameHelp = "TASK is an ID, or a name such as web.2, which stands for the newest task of that slot."

// splitName returns the service and the slot of a name such as web.2. For any other reference, it
// returns the task's ID and nil. Pure.
func splitName(ref string) (string, *uint64) {
	dot := strings.LastIndexByte(ref, '.')
	slot, err := strconv.ParseUint(ref[dot+1:], 10, 64)
	if dot < 0 || err != nil { // an ID, or SERVICE.SLOT.ID, which `service logs` prints
		return ref[dot+1:], nil
	}
	return ref[:dot], &slot
}

// newest returns the ID that a reference stands for, as nameHelp says. Errors: CodeNotFound.
func newest(ctx context.Context, d *cli.Daemon, ref string) (string, error) {
	name, slot := splitName(ref)
	switch {
	case name == "":
		return ref, nil // The manager refuses it.
	case slot == nil:
		return name, nil
	}
	service, err := d.Service(ctx, name, false)
	if err != nil {
		return "", err
	}
	// The list has the newest task of each slot first.
	for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{service.GetId()}}) {
		if t := line.GetObject().GetTask(); err != nil || t.GetSlot() == *slot {
			return t.GetId(), err
		}
	}
	return "", cli.NoObject("task", ref)
}
