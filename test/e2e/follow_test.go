package e2e

import (
	"crypto/x509"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/internal/shellword"
	"warden/test/testcluster"
)

// TestProgramsFollow takes the programs of the table in docs/run/identities.md through a renewal, a
// restart by age, a planned change of the CA and a theft. Beside them runs once_cache, a Redis with
// a setting that does not help.
//
// The daemons' clocks start 50 hours behind, and are then set right. The first certificates thus
// pass two thirds of their 72 hours at a moment that the test chooses, and none comes near its end.
func TestProgramsFollow(t *testing.T) {
	t.Parallel()
	s := openShop(t, 50*time.Hour, 750*time.Millisecond)
	all := append([]string{"once_cache"}, shopServers...)
	reloading := []string{"shop_cache", "shop_web", "shop_api", "shop_db"}
	s.deployReadsOnce(uselessSetting)
	s.runJavaClients()
	began, first, firstOfReloading := time.Now(), taskIDs(s.m, all...), taskIDs(s.m, reloading...)

	t.Log("a renewal")
	const ttl = 96 * time.Hour
	isRenewed := func(c *x509.Certificate) bool { return c.NotAfter.Sub(c.NotBefore) >= ttl }
	s.m.Ctl("swarm", "update", "--identity-ttl", ttl.String())
	s.awaitServed(all, func(service string, c *x509.Certificate) bool {
		return isRenewed(c) == (service != "shop_java" && service != "once_cache")
	})
	hint := s.awaitHint()
	if got := taskIDs(s.m, all...); !slices.Equal(got, first) {
		t.Errorf("the tasks after a renewal = %v, want still %v", got, first)
	}
	s.deployReadsOnce(hint)
	s.wantNoLoss(began)

	t.Log("a restart by age")
	s.w.Skew(0)
	s.m.Skew(0)
	// Timers do not notice the jump of the clocks, but this update wakes them.
	s.m.Ctl("swarm", "update", "--identity-ttl", "72h")
	s.awaitServed(all, func(_ string, c *x509.Certificate) bool { return c.NotBefore.After(began.Add(-time.Hour)) })
	s.awaitReplaced(first, "etcd", "shop_java")
	s.wantNoLoss(began)

	t.Log("a planned change of the CA, and an update of etcd")
	s.rotate("--overlap 0", all)
	before := taskIDs(s.m, "etcd")
	s.m.CtlFor(5*limit, "service", "update", "--detach=false", "--force", "etcd")
	s.awaitReplaced(before, "etcd")
	s.wantNoLoss(began)

	t.Log("a theft")
	s.deployReadsOnce(uselessSetting)
	s.steal()
	s.awaitThief("accepts", all...)
	rotated := time.Now()
	s.rotate("--compromised", shopServers)
	s.awaitThief("refuses", shopServers...)
	s.awaitWorking(shopServers...)
	// An answer of etcd has the value that was written at the start.
	t.Logf("the longest times without an answer: %v", longestGaps(s.awaitAnswers(time.Now()), rotated))
	if got := taskIDs(s.m, reloading...); !slices.Equal(got, firstOfReloading) {
		t.Errorf("the tasks of the programs that reload = %v, want still %v", got, firstOfReloading)
	}
	testcluster.NoFailedTask(t, s.m.Ctl(append([]string{"service", "ps", "shop_java"}, reloading...)...))

	t.Log("the Redis that reads once")
	s.m.Ctl(append([]string{"identity", "vouch", "shop_app"}, reloading...)...)
	s.awaitThief("accepts", "once_cache")
	s.awaitExposed("once_cache")
	s.m.CtlFor(5*limit, "identity", "restart")
	s.awaitThief("refuses", "once_cache")
	s.awaitWorking("once_cache")
	s.awaitExposed()
}

// uselessSetting is the setting in reads-once.yml.
const uselessSetting = "identity_files: {signal: HUP}"

// deployReadsOnce deploys reads-once.yml with a setting in place of its own.
func (s *shop) deployReadsOnce(setting string) {
	s.t.Helper()
	s.sh("sed 's/" + uselessSetting + "/" + setting + "/' reads-once.yml >once.yml")
	s.sh("wardenctl --timeout 5m stack deploy --detach=false --zone prod -c once.yml once")
	s.awaitWorking("once_cache")
}

// runJavaClients runs the page's call of HAProxy, and logs in with its URL for JDBC.
func (s *shop) runJavaClients() {
	s.t.Helper()
	call := strings.Split(identitiesBlock(s.t, "by its host name"), "$ ")[2]
	command, greeting, _ := strings.Cut(call, "\n")
	url := strings.TrimSpace(identitiesBlock(s.t, "with this URL"))
	// The driver sends its time zone, and the image has no files for time zones.
	login := "wardenctl service exec shop_app java -Duser.timezone=GMT -cp /:" + jdbcDriver + " Login " + shellword.Quote(url)
	for command, want := range map[string]string{command: greeting, login: "logged in as app\n"} {
		if got := s.sh(command); !strings.Contains(got, want) {
			s.t.Errorf("%s printed\n%swant %s", command, got, want)
		}
	}
}

// awaitHint waits until status names once_cache and no other service, and returns the setting that
// it advises for the stack's file.
func (s *shop) awaitHint() (setting string) {
	s.t.Helper()
	finding := regexp.MustCompile("service once_cache: .* expires at .*`x-warden: {(.*)}`")
	s.await(func() error {
		out, _, _ := s.m.Try("status")
		found := finding.FindStringSubmatch(out)
		if found == nil || strings.Contains(out, "shop_") || strings.Contains(out, "etcd") {
			return fmt.Errorf("status =\n%swant a finding for once_cache alone", out)
		}
		setting = found[1]
		return nil
	})
	return setting
}

// awaitExposed waits until the list of what a thief can use names exactly these services.
func (s *shop) awaitExposed(want ...string) {
	s.t.Helper()
	s.await(func() error {
		out, _, _ := s.m.Try("status")
		var got []string
		for _, m := range regexp.MustCompile(`the old workload CA against (\w+)`).FindAllStringSubmatch(out, -1) {
			got = append(got, m[1])
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("status lists %v as exposed, want %v", got, want)
		}
		return nil
	})
}

// awaitReplaced waits until the services run all their tasks, and none of the old ones.
func (s *shop) awaitReplaced(old []string, services ...string) {
	s.t.Helper()
	s.await(func() error {
		for _, service := range services {
			out := s.m.Ctl("service", "ps", "--filter", "desired-state=running", "--no-trunc", "--format", "{{.ID}} {{.CurrentState}}", service)
			isOld := func(id string) bool { return strings.Contains(out, id) }
			if strings.Count(out, " Running ") != shopReplicas[service] || slices.ContainsFunc(old, isOld) {
				return fmt.Errorf("the tasks of %s =\n%swant %d that run, and none of %v", service, out, shopReplicas[service], old)
			}
		}
		return nil
	})
}

// wantNoLoss ends the test if a request or a task has failed since a time.
func (s *shop) wantNoLoss(since time.Time) {
	s.t.Helper()
	for _, r := range s.awaitAnswers(time.Now()) {
		if r.outcome != "ok" && r.ended.After(since) {
			s.t.Errorf("a request to %s failed at %s: %s", r.service, r.ended.Format(time.StampMilli), r.outcome)
		}
	}
	testcluster.NoFailedTask(s.t, s.m.Ctl(append([]string{"service", "ps"}, shopServers...)...))
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// BenchmarkCompromised measures for each program of TestProgramsFollow the longest time in which a
// client gets no answer after `identity rotate --compromised`. It reports the mean of the
// rotations.
func BenchmarkCompromised(b *testing.B) {
	s, sums := openShop(b, 0, 200*time.Millisecond), map[string]time.Duration{}
	for b.Loop() {
		s.steal()
		rotated := time.Now()
		s.rotate("--compromised", shopServers)
		s.awaitThief("refuses", shopServers...)
		s.awaitWorking(shopServers...)
		gaps := longestGaps(s.awaitAnswers(time.Now()), rotated)
		b.Log(gaps)
		for service, gap := range gaps {
			sums[service] += gap
		}
	}
	for service, sum := range sums {
		b.ReportMetric(sum.Seconds()/float64(b.N), "s-gap-"+service)
	}
}
