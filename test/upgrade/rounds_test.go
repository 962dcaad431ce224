package upgrade

import (
	"strings"

	"warden/test/testcluster"
)

// refusesRounds asks a new and an old manager for rounds, with the new wardenctl. An old manager
// would ignore the new fields.
func (c *secured) refusesRounds() {
	c.t.Helper()
	for _, m := range []*testcluster.Host{c.m[0], c.m[2]} {
		m.Tool = ""
		for _, args := range []string{
			"service create --detach --name early --makes early host true",
			"service create --detach --name early --schedule @daily host true",
			"secret create --generate --rotate-every 30d early",
			"secret rotate --generate --rotate-every 30d session",
		} {
			out, stderr, code := m.Try(strings.Fields(args)...)
			if code == 0 || !strings.Contains(stderr, "[unsupported]") || !strings.Contains(stderr, "upgrade") {
				c.t.Errorf("beside an old manager, %s at %s = exit %d, %s%s, want a refusal that asks for the upgrade",
					args, m.Name, code, out, stderr)
			}
		}
		m.Tool = c.old
	}
}

// mixRounds creates jobs with rounds while all managers are new and the worker w1 is old. The
// worker runs a scheduled job and follows a made secret, but gets no maker's task. The caller calls
// upgraded after it has upgraded the worker.
func (c *secured) mixRounds() (upgraded func()) {
	c.t.Helper()
	m := c.m[0]
	m.Tool = ""
	m.Ctl("node", "update", "--availability", "active", "m1") // No other node can run a maker.
	c.create("waiter", "w1", "echo value >/run/next/awaited", "--makes", "awaited")
	c.create("ticker", "w1", "echo $WARDEN_ROUND", "--every", "1s")
	c.create("counter", "m1", "echo $(($(cat /run/secrets/count || echo 0) + 1)) >/run/next/count", "--makes", "count")
	testcluster.AwaitOutput(c.t, m, `Pending.*--makes.*its warden is older`, "service", "ps", "--no-trunc", "waiter")
	testcluster.AwaitOutput(c.t, m, `(?m)^count 1$`, "secret", "ls", "--format", "{{.Name}} {{.Version}}")
	c.create("client", "w1", "cat /run/secrets/count; exec sleep 100000", "--secret", "count")
	testcluster.AwaitOutput(c.t, m, `^1\n$`, "service", "logs", "--raw", "client")
	m.Ctl("secret", "rotate", "--job", "count")
	testcluster.AwaitOutput(c.t, m, `(?m)^2$`, "service", "logs", "--raw", "client")
	testcluster.AwaitOutput(c.t, m, `schedule\nschedule\n`, "service", "logs", "--raw", "ticker")
	m.Ctl("service", "rm", "ticker", "counter", "client")
	m.Ctl("node", "update", "--availability", "drain", "m1")
	return func() {
		c.t.Helper()
		testcluster.AwaitOutput(c.t, m, `(?m)^awaited 1$`, "secret", "ls", "--format", "{{.Name}} {{.Version}}")
		m.Ctl("service", "rm", "waiter")
		for _, name := range []string{"awaited", "count"} {
			// once the tasks that had it have ended
			testcluster.AwaitSuccess(c.t, m, "secret", "rm", name)
		}
		m.Tool = c.old
	}
}
