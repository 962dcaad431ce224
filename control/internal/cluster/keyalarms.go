package cluster

import (
	"context"
	"fmt"

	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/store"
)

// KeyAlarms names the operators whose replaced key a manager has seen recently. The leader keeps
// such an alarm like a node's, under the ID of the key. Removing the key ends the alarm.
func KeyAlarms(ctx context.Context, s *core.Call, v *store.View) []string {
	var keys, owners []string
	for _, o := range v.Operators() {
		for _, k := range o.Keys {
			if len(k.Replaced) > 0 {
				keys, owners = append(keys, k.Id), append(owners, o.Name)
			}
		}
	}
	if len(keys) == 0 {
		return nil
	}
	states, err := s.StatesOf(ctx, keys)
	if err != nil {
		return []string{"the leader did not answer about the keys of operators: " + err.Error()}
	}
	var alarms []string
	for i, state := range states {
		if state.Message != "" {
			alarms = append(alarms,
				fmt.Sprintf("operator %s: %s, so the operator's context was copied. Remove the key with `wardenctl operator update %[1]s --key-rm %[3]s`",
					owners[i], state.Message, keys[i]))
		}
	}
	return report.AtMost(alarms)
}
