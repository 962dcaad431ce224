package life

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The database keeps its passwords in its volume. A job logs in as the admin and changes the
// password of a second user, which replaces the tasks of web. The job has no schedule, so a stolen
// password works until Warden or the operator asks for rounds.
const (
	dbAdmin  = "password"
	dbReader = "reader"

	// setAdminPassword runs at each start of the database, as in the recipes.
	setAdminPassword = `{ echo "user default on >$(cat /run/secrets/password) ~* +@all"; sed '/^user default /d' /data/users || true; } ` +
		`>/data/next && test -s /data/next && mv /data/next /data/users`
	changeReader = `set -e; cd /run/secrets; export REDISCLI_AUTH="$(cat password)"; next=$(cat reader-seed); ` +
		`test "$(redis-cli -h db acl setuser reader reset on ">$next" ">$(cat reader 2>/dev/null || echo "$next")")" = OK; ` +
		`test "$(redis-cli -h db acl save)" = OK; cat reader-seed >/run/next/reader`
)

// createReader creates the job, and waits for its first value.
func (s *story) createReader() {
	s.must(s.as(deployer, "service", "create", "--detach", "--name", "db-users", "--zone", shop, "--network", shop, "--secret", dbAdmin,
		"--makes", dbReader, "--seed", "reader-seed", "--restart-delay", "1s", "host", "sh", "-c", changeReader))
	s.must("", within(settleTime, func() error {
		_, err := s.as(deployer, "secret", "rotate", "--job", dbReader)
		return err
	}))
}

// logInAtDatabase returns nil if the database accepts the password.
func (s *story) logInAtDatabase(user, password string) error {
	c, err := s.client.Dial(s.members(shop)[0].IP+":"+db.port, callTime)
	if err != nil {
		return errors.Join(errNoAnswer, err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(callTime))
	fmt.Fprintf(c, "AUTH %s %s\r\n", user, password)
	reply, err := bufio.NewReader(c).ReadString('\n')
	if reply != "+OK\r\n" && !strings.HasPrefix(reply, "-WRONGPASS") {
		return fmt.Errorf("%w: the database says %q: %v", errNoAnswer, reply, err)
	}
	return acceptedIf(reply == "+OK\r\n")
}

// changeAdminPassword restarts the database with a new password, and waits for that.
func (s *story) changeAdminPassword() error {
	s.excuses.updated[db], s.excuses.stopped[db], s.excuses.updated[web] = true, true, true
	s.secretValue++
	password := dbPassword + itoa(s.secretValue)
	s.seen.change(func() { s.seen.password = password })
	if _, err := s.as(deployer, "secret", "rotate", dbAdmin, s.file(password)); err != nil {
		return err
	}
	return within(settleTime, func() error { return s.logInAtDatabase("default", password) })
}

func (s *story) tasksOfWeb() []task {
	return filter(s.seen.running(), func(t task) bool { return t.service == web && !t.host.isRemoved })
}

// webLogsIn returns an error unless the database accepts the password of each task of web.
func (s *story) webLogsIn() error {
	for _, t := range s.tasksOfWeb() {
		if err := s.logInAtDatabase(dbReader, t.value(dbReader)); err != nil {
			return fmt.Errorf("logging in with the password of %s: %w", t, err)
		}
	}
	return nil
}

// awaitWeb keeps the cluster from settling until web's update has ended and its tasks can log in.
func (s *story) awaitWeb() {
	s.awaited = append(s.awaited, func() error { return errors.Join(s.webIsUpdated(), s.webLogsIn()) })
}

func (s *story) webIsUpdated() error {
	state, err := s.as(deployer, "service", "inspect", "--format", "{{.UpdateStatus.State}}", web.name)
	if err == nil && !strings.Contains(state, "completed") {
		err = fmt.Errorf("the update of web is %s", state)
	}
	return err
}

// rollBack deploys a bad release of web, lets a round run, and rolls back. The bad release must be
// gone, and the tasks must keep the round's password.
func rollBack(s *story, _ *rand.Rand) (end func()) {
	const bad = "RELEASE=bad"
	s.excuses.updated[web] = true
	s.must(s.as(deployer, "service", "update", "--detach=false", "--env-add", bad, web.name))
	old := s.tasksOfWeb()[0].value(dbReader)
	s.must(s.as(deployer, "secret", "rotate", "--job", dbReader))
	s.must("", within(settleTime, s.webIsUpdated))
	s.note("operator: rollback says: %s", s.must(s.as(deployer, "service", "rollback", "--detach", web.name)))
	s.awaitWeb()
	s.awaited = append(s.awaited, func() error {
		for _, t := range s.tasksOfWeb() {
			env, err := os.ReadFile(filepath.Join(t.proc, "environ"))
			if err != nil || slices.Contains(strings.Split(string(env), "\x00"), bad) || t.value(dbReader) == old {
				return errors.Join(err, fmt.Errorf("after the rollback, %s has the bad release or the old password", t))
			}
		}
		return nil
	})
	return nil
}
