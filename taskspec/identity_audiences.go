package taskspec

import (
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/internal/shellword"
)

// This file decides which audiences a task's tokens may have. Verifiers compare an audience byte
// by byte, so an audience has no canonical spelling and no pattern.

// TokenFile returns the name of the file in warden.IdentityDir that holds the token for an
// audience. Each character other than a letter, a digit, '.' and '-' becomes '_'.
func TokenFile(audience string) string {
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '.' || r == '-' {
			return r
		}
		return '_'
	}, audience) + ".jwt"
}

// ChangeAudiences returns a sorted copy of audiences without those in remove and with those in add.
func ChangeAudiences(audiences, remove, add []string) []string {
	kept := slices.DeleteFunc(slices.Clone(audiences), func(a string) bool { return slices.Contains(remove, a) })
	return slices.Compact(slices.Sorted(slices.Values(append(kept, add...))))
}

// CheckZoneAudiences refuses a malformed Policy.Audiences. Errors: CodeInvalid, CodeTooLarge.
func CheckZoneAudiences(audiences []string) error {
	return checkAudiences("a zone", audiences, warden.ZoneAudiencesMax)
}

// CheckAudiences refuses a list of audiences that no service can have. Errors: CodeInvalid,
// CodeTooLarge.
func CheckAudiences(audiences []string) error {
	if err := checkAudiences("a service", audiences, warden.AudiencesMax); err != nil {
		return err
	}
	for i, a := range audiences {
		for _, b := range audiences[:i] {
			if TokenFile(a) == TokenFile(b) {
				return warden.Hint(invalid("the tokens for the audiences %q and %q would both be in the file %s", b, a, TokenFile(a)),
					"keep one of the two audiences")
			}
		}
	}
	return nil
}

func checkAudiences(owner string, audiences []string, limit int) error {
	if len(audiences) > limit {
		return tooLarge("there are %d audiences; the limit for %s is %d", len(audiences), owner, limit)
	}
	for i, a := range audiences {
		switch {
		case len(a) > warden.AudienceBytes:
			return tooLarge("the audience %q has %d bytes; the limit is %d", warden.Clip(a), len(a), warden.AudienceBytes)
		case a == "" || strings.ContainsFunc(a, func(r rune) bool { return r <= ' ' || r > '~' || r == ',' || r == '*' }):
			return warden.Hint(invalid("%q is not an audience: an audience has visible ASCII characters, and no comma or *", warden.Clip(a)),
				"name each audience by itself and in full, such as sts.amazonaws.com")
		case i > 0 && audiences[i-1] >= a:
			return invalid("the audience %q is repeated or out of order", a)
		}
	}
	return nil
}

// CheckAudiences is like Check for the audiences of an identity. It accepts the audiences in had,
// which the service has already. Errors: CodeWrongZone, and those of the function CheckAudiences.
func (p Policy) CheckAudiences(zone string, audiences, had []string) error {
	if err := CheckAudiences(audiences); err != nil {
		return err
	}
	for _, a := range audiences {
		if !slices.Contains(p.Audiences, a) && !slices.Contains(had, a) {
			return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s does not allow the audience %q", zone, a),
				fmt.Sprintf("an admin can allow it for every service of the zone: "+
					"`wardenctl zone update --audience-add %s %s`", shellword.Quote(a), zone))
		}
	}
	return nil
}

// RefuseGuardedAudiences returns CodeInvalid unless the list of a guarded zone, or of a service in
// such a zone, is empty.
func RefuseGuardedAudiences(audiences []string) error {
	if len(audiences) == 0 {
		return nil
	}
	return warden.Hint(invalid("a guarded zone cannot have audiences, because any manager could sign a token for its services"),
		"give the service a secret of the zone instead, or run the service in a zone that is not guarded")
}
