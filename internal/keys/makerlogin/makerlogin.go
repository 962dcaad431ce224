// Package makerlogin tells operators how to change a maker's own login. That is a secret which the
// job uses but does not make, such as the password of a database's admin.
package makerlogin

import "fmt"

// Hint returns the steps that change a stolen login. made names one of the secrets that the job
// makes. The steps also replace the made values, which the thief could have set.
func Hint(login, made string) string {
	return fmt.Sprintf("if the database or broker sets this password at each start, as the examples with a start.sh do, "+
		"run `wardenctl secret rotate --generate %[1]s`. Otherwise change the password there first, "+
		"and run `wardenctl secret rotate %[1]s FILE`. Then run `wardenctl secret rotate --job --compromised %[2]s`. "+
		"If that succeeds, run `wardenctl secret revoked %[1]s`. See %[3]s", login, made, Manual)
}

// Manual names the section of the manual that has the details.
const Manual = "docs/run/renewal.md#changing-a-makers-own-login"
