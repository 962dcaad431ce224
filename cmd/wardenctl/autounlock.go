package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"warden/api"
)

// parseAutoUnlock reads the value of --auto-unlock.
func parseAutoUnlock(text string) (*bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "allow":
		return new(true), nil
	case "forbid":
		return new(false), nil
	}
	return nil, errors.New("use allow or forbid")
}

// afterAutoUnlock tells the operator what follows from a change of --auto-unlock. After "forbid",
// it waits until the managers have replaced their keys.
func afterAutoUnlock(c *cli, ctx context.Context, d *daemon, allowed bool) error {
	if !allowed {
		fmt.Fprintln(c.stdout, "Managers do not unlock themselves. An unlock program still opens the copies of a disk that were made while automatic unlock was allowed.")
		return awaitResealed(c, ctx, d, "", false)
	}
	_, err := fmt.Fprintln(c.stdout, "Each manager that runs with --unlock-program prepares to unlock itself: `wardenctl status` shows which ones are ready.\n"+
		"Keep the unlock key. You need it whenever a program fails.")
	return writeFailed(err)
}

// autoUnlockText returns the line of status about automatic unlock, or "" if it is forbidden. Pure.
func autoUnlockText(st *api.StatusReply) string {
	if !st.GetAutoUnlock() {
		return ""
	}
	ready, known := 0, false
	for _, n := range st.GetNodes() {
		p := n.GetProtection()
		known = known || p != nil
		if p.GetAutoUnlock() && p.GetProgramFailure() == "" {
			ready++
		}
	}
	if !known {
		return "allowed"
	}
	return fmt.Sprintf("allowed, %d of %d managers ready", ready, st.GetManagers())
}
