package e2e

import (
	"path/filepath"
	"regexp"
	"strings"

	"warden/test/testcluster"
)

// This file has the last steps of TestDatabaseRecipes, after the theft of the admin's password.

// recoverAdmin changes the admin's password, and then restores the volume from before the change.
func (d *rotatingDatabase) recoverAdmin() {
	recipient, key := ageKey(d.t)
	archive := filepath.Join(d.t.TempDir(), "data.tar.age")
	d.m.Ctl("volume", "backup", "--recipient", recipient, "shop_data", archive)
	stolen, seeds := d.adminPassword(), d.seeds()
	wantOldRefused := func(when string) {
		d.t.Helper()
		d.wantLogin(when, d.adminLogin, d.adminPassword(), true)
		d.wantLogin(when, d.adminLogin, stolen, false)
		for _, password := range seeds[len(seeds)-2:] {
			d.wantLogin(when, d.login, password, false)
		}
		now := d.seeds()
		d.wantLogin(when, d.login, now[len(now)-1], true)
	}

	// The backup has restarted the database. Its name leads to it later than its socket answers.
	testcluster.AwaitSuccess(d.t, d.m, "service", "exec", "in-place", "sh", "-c", d.adminLogin, "sh", "SELECT 1", stolen)
	d.openSession("in-place", d.adminLogin, d.sleep, stolen)
	before := d.version(d.made)
	d.m.Ctl("secret", "rotate", "--generate", "shop_admin")
	d.await("a round has tried the admin's new password", func() bool { return d.version(d.made) > before })
	if ids := d.sql(d.sleepers); len(ids) > 0 {
		d.t.Errorf("the admin's session %s has outlived the change of the password", ids)
	}
	d.m.Ctl("secret", "rotate", "--job", "--compromised", "shop_"+d.made)
	wantOldRefused("after the change")
	d.confirmRevoked()

	restore := []string{"volume", "restore", "--identity", key, "shop_data", archive}
	d.wantOutput(`(?s)changed since the archive of 2\S+: shop_admin.*Running job shop_rotate twice`, restore...)
	d.awaitRounds()
	wantOldRefused("after the restore")
	d.confirmRevoked()

	// Without start.sh, the restored database keeps the older password, and the job cannot log in.
	d.m.Ctl("service", "update", "--detach", "--entrypoint", "docker-entrypoint.sh", "shop_db")
	d.wantOutput("job shop_rotate has (failed|not finished)", restore...)
	d.await("the status reports the job", func() bool {
		out, stderr, code := d.m.Try("status")
		return code != 0 && strings.Contains(out+stderr, "job shop_rotate: the last")
	})
	d.wantLogin("without start.sh", d.adminLogin, stolen, true)
	d.m.Ctl("service", "update", "--detach", "--entrypoint", "bash /start.sh", "shop_db")
	const typed = `it's a "typed" \ $password`
	shell(d.t, d.m, "/", "wardenctl secret rotate shop_admin - <<'END'\n"+typed+"\nEND")
	d.awaitRounds()
	d.wantLogin("after the recovery", d.adminLogin, typed, true)
	wantOldRefused("after the recovery")
	if out, stderr, _ := d.m.Try("service", "logs", "shop_db"); strings.Contains(out+stderr, stolen) || strings.Contains(out+stderr, "typed") {
		d.t.Error("the database's log has a password of the admin")
	}
}

// confirmRevoked wants the status to name the admin's old password until an operator confirms that
// it is revoked.
func (d *rotatingDatabase) confirmRevoked() {
	d.t.Helper()
	for _, want := range []bool{true, false} {
		if out, stderr, _ := d.m.Try("status"); strings.Contains(out+stderr, "secret revoked shop_admin") != want {
			d.t.Fatalf("the status is\n%s%s\nwant the admin's password in it: %v", out, stderr, want)
		}
		if want {
			d.m.Ctl("secret", "revoked", "shop_admin")
		}
	}
}

func (d *rotatingDatabase) adminPassword() string {
	return strings.TrimSpace(testcluster.AwaitSuccess(d.t, d.m, "service", "exec", "shop_db", "cat", "/run/secrets/admin"))
}

func (d *rotatingDatabase) awaitRounds() {
	d.t.Helper()
	d.await("the status does not name the job", func() bool {
		out, stderr, _ := d.m.Try("status")
		return !strings.Contains(out+stderr, "job shop_rotate:")
	})
}

// wantLogin tries a password from a client's task. script is sqlRecipe.login or adminLogin.
func (d *rotatingDatabase) wantLogin(when, script, password string, works bool) {
	d.t.Helper()
	_, stderr, code := d.m.Try("service", "exec", "in-place", "sh", "-c", script, "sh", "SELECT 1", password)
	refused := code != 0 && regexp.MustCompile("authentication failed|Access denied").MatchString(stderr)
	if works && code != 0 || !works && !refused {
		d.t.Errorf("%s, %s = exit %d, want success: %v\n%s", when, script, code, works, stderr)
	}
}

// wantOutput wants wardenctl to succeed, and its output to match the pattern.
func (d *rotatingDatabase) wantOutput(pattern string, args ...string) {
	d.t.Helper()
	out, stderr, code := d.m.Try(args...)
	if d.t.Logf("wardenctl %s:\n%s%s", strings.Join(args, " "), out, stderr); code != 0 || !regexp.MustCompile(pattern).MatchString(out+stderr) {
		d.t.Fatalf("the command = exit %d, want 0 and %q", code, pattern)
	}
}

// redeploy removes the stack, and deploys it again on the volume that has stayed.
func (d *rotatingDatabase) redeploy() {
	d.m.Ctl("service", "rm", "in-place", "stolen")
	seeds := d.seeds()
	d.m.Ctl("secret", "rotate", "--generate", "shop_admin") // A typed value has a copy elsewhere.
	d.wantOutput("service shop_db stay, but the removal destroys the only copy of shop_admin,", "stack", "rm", "--detach=false", "shop")
	d.deploy(rareLogins)
	testcluster.AwaitOutput(d.t, d.m, "login succeeded", "service", "logs", "--raw", "shop_app")
	for _, password := range seeds[len(seeds)-2:] {
		if _, _, code := d.m.Try("service", "exec", "shop_app", "sh", "-c", d.login, "sh", "SELECT 1", password); code == 0 {
			d.t.Error("a password of the removed stack still works")
		}
	}
}
