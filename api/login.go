package api

import (
	"slices"
	"strings"

	"warden/internal/shellword"
)

// LoginOfZone returns the login that the zone's nodes use, among the logins for one registry: the
// login that names the zone, or else the one without zones, or else nil. A login that awaits its
// first value from a job does not count.
func LoginOfZone(logins []*Secret, zone string) (found *Secret) {
	for _, s := range logins {
		if s.AwaitsLogin() {
			continue
		}
		if slices.Contains(s.GetZones(), zone) {
			return s
		}
		if len(s.GetZones()) == 0 {
			found = s
		}
	}
	return found
}

// AwaitsLogin reports whether the secret is a registry login whose job has yet to make the first
// user and password.
func (s *Secret) AwaitsLogin() bool {
	return s.GetLogin() != nil && s.GetLogin().GetUser() == "" && s.GetCurrentVersion() == 0
}

// RenewCommand returns the command that gives a registry login a new password. It names the zones,
// because the registry may have other logins.
func (s *Secret) RenewCommand() string {
	user, registry := shellword.Quote(s.GetLogin().GetUser()), shellword.Quote(s.GetLogin().GetRegistry())
	return strings.TrimSpace("wardenctl registry login --username " + user + " " + registry + " " + shellword.Flags("--zone", s.GetZones()))
}
