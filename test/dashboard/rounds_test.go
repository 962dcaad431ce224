package dashboard

import (
	"strings"
	"testing"
)

// rounds shows a secret of each kind, and then lets a round fail and succeed again.
func (s *story) rounds(t *testing.T) {
	m, p := s.manager, open(t, s.dashboard)
	m.Ctl("secret", "create", "--generate", "--rotate-every", "30d", "ticket")
	m.CtlIn(m.Ctl("swarm", "ca"), "secret", "create", "site-cert", "-")
	m.Ctl(strings.Fields("service create --detach --name later --zone pci --makes unmade host true")...)
	m.Ctl("service", "create", "--detach=false", "--name", "changer", "--makes", "login", "--seed", "seed", "--every", "7d", "--restart-delay", "1h",
		"host", "sh", "-c", `[ -z "$FAIL" ] || exit 3; cat /run/secrets/seed >/run/next/login`)
	p.visit("secrets")
	for _, row := range []string{
		"ticket Version 1 .* Generated every 30 days Next value in 30 days",
		`site-cert Version 1 .* Certificate expires in \d+ years By hand`,
		"unmade No value yet Awaits its first round Made by later A round is open",
		"login Version 1 .* Made by changer Next round in 7 days",
		"seed Version 1 .* Seed of changer",
	} {
		p.see("#view tbody", row)
	}
	p.holds(`!document.querySelector('#view .status')`)
	p.visit("services?q=changer")
	p.see("#view tbody", "Between rounds Next round in 7 days$")
	p.visit("expiry?q=site-cert")
	p.see("#view tbody", "^site-cert Certificate in a secret")

	m.Ctl("service", "update", "--detach", "--force", "--env-add", "FAIL=1", "changer")
	p.visit("secrets")
	p.see("#view tbody", "Made by changer Round failed task changer.1 failed: exit code 3 Next round in")
	p.holds(`document.querySelector('#view .status.bad') !== null`)
	p.shot("rounds")
	p.follow("changer")
	p.see("#view", "the last round has failed.* service logs .* Rounds Schedule Every 7 days .* Secrets login seed")
	p.shot("rounds-job")
	m.Ctl("service", "update", "--detach", "--env-rm", "FAIL", "changer")
	p.see("main", "changer Between rounds")
	// The page may ask about the service while it is being removed.
	p.expect("/api/(history|usage)")
	m.Ctl("service", "rm", "changer", "later")
}
