package life

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"warden/test/bed"
)

const (
	rowsStay           = "no row that the database acknowledged is missing, unless a command said so"
	nothingBreaks      = "no healthy task is killed, and no call fails that the events do not explain"
	statusIsTrue       = "status is never well while a service is down, and it becomes well again"
	removedGetNothing  = "a removed host gets nothing more"
	theftsAreNamed     = "whatever a thief can still use is named by status"
	hintsAreSafe       = "the first hint mends a slip, and leaves the cluster as safe as it was"
	quotaHolds         = "a CI job can sign on, and cannot exceed its zone's quota"
	forbiddenStaysShut = "no task keeps a connection that the rules forbid"
	secretsStayNew     = "no task gets an old value of a secret again"
	stolenStaysOut     = "no task gets a stolen value unless status names it"
	rotationsEnd       = "every rotation ends with all tasks on the new value, or with a finding whose step gets them there"
	loginsWork         = "the server accepts the password of every task, except after a restore"
	roundsGoOn         = "secrets renew themselves again after every event"
	archivesHaveRows   = "a volume's backup has every row that the database had acknowledged"
	linesArrive        = "every line of a task reaches the log receiver, or a gap is reported"
	usageIsKnown       = "every manager tells the usage of every running task"
	nothingGrows       = "disk and memory do not grow with the number of events"
)

// verdicts are asked after each episode, when the cluster has settled. Each has a row in sabotages
// that shows that it can fail. So have roundsGoOn and rotationsEnd, which episode and settle check.
var verdicts = []struct {
	name  string
	judge func(*story, facts) error
}{
	{rowsStay, (*story).judgeRows},
	{nothingBreaks, (*story).judgeHarm},
	// settle checks the second half of this verdict: that `status` becomes well again.
	{statusIsTrue, func(s *story, _ facts) error { return s.seen.statusLied() }},
	{removedGetNothing, (*story).judgeRemoved},
	{theftsAreNamed, (*story).judgeThief},
	{hintsAreSafe, (*story).judgeSafeguards},
	{quotaHolds, (*story).judgeQuota},
	{forbiddenStaysShut, (*story).judgeEgress},
	{secretsStayNew, func(s *story, _ facts) error { return s.seen.relapsed() }},
	{stolenStaysOut, (*story).judgeStolen},
	{loginsWork, (*story).judgeLogins},
	{archivesHaveRows, (*story).judgeArchive},
	{linesArrive, (*story).judgeLines},
	{usageIsKnown, (*story).judgeUsage},
	{nothingGrows, (*story).judgeGrowth},
}

// missingRows returns the acknowledged rows that the database lacks, apart from those that a
// command has declared lost.
func (s *story) missingRows() ([]int, error) {
	want, has := s.seen.acknowledged(), map[int]bool{}
	err := s.query(s.members(shop)[0], "SMEMBERS rows", func(line string) error {
		if n, err := strconv.Atoi(line); err == nil {
			has[n] = true
		}
		return nil
	})
	return filter(want[s.lostRows:], func(n int) bool { return !has[n] }), err
}

func (s *story) judgeRows(facts) error {
	want := s.seen.acknowledged()
	missing, err := s.missingRows()
	switch {
	case err != nil, len(missing) == 0:
		return err
	case s.excuses.rows:
		s.note("%d rows are lost, as the command said", len(missing))
		s.lostRows = len(want)
		return nil
	}
	return fmt.Errorf("%d of %d rows are missing, from %d to %d", len(missing), len(want)-s.lostRows, missing[0], missing[len(missing)-1])
}

func (s *story) judgeHarm(f facts) error {
	var harm []error
	for _, t := range f.ended {
		if !s.explainsEnd(t, f) {
			harm = append(harm, fmt.Errorf("%s has ended", t))
		}
	}
	for r, failures := range f.failed {
		if !s.explainsFailure(r, f) {
			harm = append(harm, fmt.Errorf("%d calls of %s failed, first at %s", len(failures), r, failures[0]))
		}
	}
	return errors.Join(harm...)
}

func (s *story) judgeRemoved(facts) error {
	got := []error{s.seen.leaked()}
	// The tasks of a removed host live on while its daemon is stopped. They call every address that
	// they know for web, and only their own host may answer.
	for _, m := range filter(s.workers, func(m *machine) bool { return m.isRemoved }) {
		got = append(got, reachesOthers(m))
	}
	return errors.Join(got...)
}

// reachesOthers returns an error if the task of probe on m gets an answer from a task of web on
// another host.
func reachesOthers(m *machine) error {
	own := m.Servers(web.name)
	for _, from := range m.Servers(probe.name) {
		known, _ := from.Ask("look tasks." + web.name)
		addresses := strings.Fields(known)
		answers := make(chan bed.Answer, len(addresses))
		for _, address := range addresses {
			go func() { // ends after callTime
				a, _ := from.Call("tcp", address+":80")
				answers <- a
			}()
		}
		var err error
		for range addresses {
			if a := <-answers; a.Task != "" && !slices.ContainsFunc(own, func(v *bed.Server) bool { return v.Task == a.Task }) {
				err = fmt.Errorf("a task of the removed host %s reaches the task %s of web", m, a.Task)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// tasksAreComplete returns an error unless each service has as many tasks as it asks for, and each
// task has the newest secrets and a valid identity.
func (s *story) tasksAreComplete() error {
	running := filter(s.seen.running(), func(t task) bool { return !t.host.isRemoved })
	for _, v := range services {
		tasks, want := filter(running, func(t task) bool { return t.service == v }), v.replicas
		if want == 0 {
			want = len(s.members(v.zone))
		}
		if len(tasks) != want {
			return fmt.Errorf("%s has the tasks %v, want %d", v.name, tasks, want)
		}
	}
	for _, t := range running {
		for _, name := range t.service.secrets {
			if got := t.secret(name); got < s.newest[name] {
				return fmt.Errorf("%s has the value %d of the secret %s, want %d", t, got, name, s.newest[name])
			}
		}
		if err := identityIsValid(t, running[0]); err != nil {
			return fmt.Errorf("the identity of %s: %w", t, err)
		}
	}
	return nil
}

// identityIsValid checks a task's key and certificate as a peer would, with the peer's bundle.
func identityIsValid(t, peer task) error {
	svid, err := identityOf(t)
	if err != nil {
		return err
	}
	return peer.trusts(svid, t.service)
}

const identityFolder = "root/run/identity/current"

func identityOf(t task) (tls.Certificate, error) {
	return tls.LoadX509KeyPair(filepath.Join(t.proc, identityFolder, "svid.pem"), filepath.Join(t.proc, identityFolder, "key.pem"))
}

// trusts returns nil if the task's bundle accepts the certificate as that of a service.
func (t task) trusts(svid tls.Certificate, v *service) error {
	bundle, err := os.ReadFile(filepath.Join(t.proc, identityFolder, "bundle.pem"))
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(bundle)
	_, err = svid.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: v.name})
	return err
}
