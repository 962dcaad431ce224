package main

import (
	"context"
	"regexp"

	"warden"
	"warden/api"
	"warden/guard/signer"
)

// guardFlagsFor returns the flags that `swarm join` needs for a guarded zone, or "" for another
// zone. The pin is never a manager's, because a manager could name a chain of its own. folder may
// be nil.
func (d *daemon) guardFlagsFor(ctx context.Context, folder *signer.Folder, zone string) string {
	if folder != nil && folder.Zone(zone) != nil {
		return "--guard " + folder.Zone(zone).Charter().Pin().String() + " --guard-key FILE"
	}
	// The token is shown only once, so it must be printed even if this call fails.
	if zones, _ := listed(incidentally(ctx), d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone, zone); len(zones) > 0 && zones[0].GetGuard() != nil {
		return "--guard PIN --guard-key FILE"
	}
	return ""
}

// checkPastable refuses a reply that would add a flag or a shell command to the line that an
// operator pastes on a guarded host. Pure.
func checkPastable(reply *api.CreateTokenReply) error {
	plain := regexp.MustCompile(`^[\w\[][\w.:%\]-]*$`)
	for _, word := range append([]string{reply.GetToken(), reply.GetId()}, reply.GetAddresses()...) {
		if !plain.MatchString(word) {
			return warden.Hint(warden.Errorf(warden.CodeUnauthentic, "minting a token", "the manager has sent a token or an address with characters that a shell would act on"),
				"treat this manager as compromised, and run no command that it suggests")
		}
	}
	return nil
}
