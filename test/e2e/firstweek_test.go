package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/internal/shellword"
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
	run(application, "Restore a dump")
	shipReleases(t, world, onM4, func(heading string) { run(application, heading) })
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
	checkWiki := deployWiki(page, incident)
	run(incident, "A stolen worker")
	checkWiki()
	if out, _ := h["m4"].Shell(page.dir, login); !strings.Contains(out, "password authentication failed") {
		t.Errorf("a login with the stolen password = %q, want a refusal", out)
	}

	h["w2"].Ctl("swarm", "join", "--availability", "pause", "--token", m1.Token("--zone", "prod", "worker"), m1.Address())
	run(incident, "A leaked token")

	onM4("wardenctl operator invite bob --role deployer --zone prod >invitation; export WARDEN_CONFIG=~/bob; " +
		"sh invitation && wardenctl service exec shop_db true && " +
		"wardenctl service create --detach --name debug --replicas 0 $POSTGRES_IMAGE")
	run(incident, "A person leaves")
	onM4("wardenctl service rm debug")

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

// deployWiki deploys the stack file that the page shows, with a program that only holds the secret.
// Call the returned function after the page's steps: it deploys the old files as CI would, tries
// both passwords, and removes the stack.
func deployWiki(page *manualPage, path string) (check func()) {
	t, m4 := page.t, page.hosts["m4"]
	page.turnTo(path)
	_, file, _ := strings.Cut(page.text, "```yaml\n")
	file, _, _ = strings.Cut(file, "```")
	file = strings.Replace(file, teamRegistry+"/wiki:1", "${POSTGRES_IMAGE}\n    entrypoint: [sleep, infinity]\n    stop_grace_period: 1s", 1)
	onM4 := func(line string) string { return shell(t, m4, page.dir, page.prelude["m4"]+line) }
	const deploy = "wardenctl --timeout 5m stack deploy --detach=false -c ~/old-wiki/stack.yml wiki"
	login := func(password string) error {
		line := "wardenctl service exec wiki_web sh -c 'PGPASSWORD=" + password + " psql -h db -U postgres -l'"
		if out, err := m4.Shell(page.dir, page.prelude["m4"]+line); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	ownLogin := func() error { return login("$(cat /run/secrets/password)") }
	onM4("mkdir ~/wiki && printf %s " + shellword.Quote(file) + " >~/wiki/stack.yml && printf stolen >~/wiki/password.txt")
	onM4("cp -r ~/wiki ~/old-wiki && " + deploy)
	testcluster.Await(t, 2*limit, ownLogin)
	return func() {
		if out := onM4(deploy + " 2>&1"); !strings.Contains(out, "password.txt") {
			t.Errorf("a deploy of the old files = %q, want a warning that names the file", out)
		}
		testcluster.Await(t, 2*limit, ownLogin)
		if err := login("stolen"); err == nil || !strings.Contains(err.Error(), "password authentication failed") {
			t.Errorf("a login with the wiki's stolen password = %v, want a refusal", err)
		}
		onM4("wardenctl stack rm wiki")
	}
}
