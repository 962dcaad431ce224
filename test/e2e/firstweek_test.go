package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestFirstWeek follows a newcomer's pages on one cluster of three servers. It causes each trouble
// that the pages describe, and compares the output that they show.
func TestFirstWeek(t *testing.T) {
	t.Parallel()
	world := newTeamWorld(t, "m1", "m2", "m3", "m5", "w1", "w2")
	page := startProduction(t, "Three servers", world.hosts)
	h, m1 := page.hosts, page.hosts["m1"]
	page.prelude["m4"] = world.prelude + "export HOME=$PWD\n"
	page.terminal = true
	page.run("Finish")
	moveKeys(page)

	const application, trouble, incident = "start/first-application.md", "start/troubleshooting.md", "start/incident.md"
	ran := map[string][]string{}
	run := func(path string, headings ...string) {
		t.Helper()
		page.turnTo(path)
		page.text = strings.ReplaceAll(page.text, "$(date +%F)", "today") // Midnight may pass.
		// When the database is lost, m5 has replaced m3.
		page.text = strings.ReplaceAll(page.text, "db=yes m3", "db=yes m5")
		for _, heading := range headings {
			page.run(heading)
		}
		ran[path] = append(ran[path], headings...)
	}
	onM4 := func(line string) string { return shell(t, h["m4"], page.dir, page.prelude["m4"]+line) }

	run(application, "Build the image")
	// No scheduled dump may meet the troubles below.
	onM4(fmt.Sprintf(`sed -i 's/"0 3 /"0 %d /' stack.yml`, (time.Now().UTC().Hour()+12)%24))
	run(application, "Deploy it with a database", "The password renews itself", "HTTPS", "The nightly dump")
	// The restore must undo this order.
	onM4("curl -sS -X POST https://www.example.org | grep 'orders: 2'")
	run(application, "Restore a dump", "Deploy from CI", "Roll back")
	run("start/production.md", "Check the result")
	run(trouble, "Read the status", "A task stays pending", "An image cannot be pulled", "A task fails again and again",
		"One service cannot reach another", "A command is refused")

	page.token = m1.Token("--uses", "1", "--zone", "prod", "worker")
	h["w1"].Join(page.token, m1)
	run(trouble, "A host cannot join")
	h["w1"].Stop()
	run(trouble, "A node is down")

	// Each of the four nodes gets one task.
	onM4("wardenctl service scale --detach=false --timeout 5m shop_web=4")
	stolen := onM4("wardenctl service exec shop_web cat /run/secrets/url")
	login := page.prelude["m4"] + "wardenctl service exec shop_db psql -c '' " + stolen
	shell(t, h["m4"], page.dir, login)
	onM4("wardenctl service scale --detach shop_web=2")
	run(incident, "A stolen worker")
	if out, _ := h["m4"].Shell(page.dir, login); !strings.Contains(out, "password authentication failed") {
		t.Errorf("a login with the stolen password = %q, want a refusal", out)
	}

	h["w2"].Ctl("swarm", "join", "--availability", "pause", "--token", m1.Token("--zone", "prod", "worker"), m1.Address())
	run(incident, "A leaked token")

	onM4("wardenctl operator invite bob --role deployer --zone prod >invitation; export WARDEN_CONFIG=~/bob; " +
		"sh invitation && wardenctl service exec shop_db true")
	run(incident, "A person leaves")

	for _, name := range []string{"m2", "m3"} {
		h[name].Stop()
		h[name].Start()
	}
	run(trouble, "No manager answers")
	shell(t, h["m2"], page.dir, "wardenctl swarm unlock <safe/warden-keep/unlock.key")
	run(incident, "A locked manager", "A stolen manager")

	h["m2"].PowerOff()
	testcluster.AwaitOutput(t, m1, "m2 +Down", "node", "ls")
	m1.Ctl("node", "rm", "--compromised", "m2")
	run(incident, "The host had the database")
	run(application, "Restore a dump")

	for _, path := range []string{application, trouble, incident} {
		page.turnTo(path)
		for _, heading := range page.headings() {
			if !slices.Contains(ran[path], heading) {
				t.Errorf("the test does not run the section %q of %s", heading, path)
			}
		}
	}
}
