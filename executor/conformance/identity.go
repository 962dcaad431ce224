package conformance

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// Identity runs the cases for identities that depend on how the executor maps users.
func Identity(t *testing.T, e executor.Executor, h Host) { testIdentity(t, suite{Host: h, e: e}) }

// numbered returns files that contain sN, kN and bN. The derived files both.pem and trust.pem
// contain kN and bN.
func numbered(n int) executor.IdentityFiles {
	return executor.IdentityFiles{SVID: fmt.Appendf(nil, "s%d\n", n), Key: sensitive.New(fmt.Appendf(nil, "k%d\n", n)), Bundle: fmt.Appendf(nil, "b%d\n", n),
		Derive: func(f executor.IdentityFiles) ([]executor.DerivedFile, error) {
			return []executor.DerivedFile{{Name: "both.pem", Data: f.Key.Clone()},
				{Name: "trust.pem", Data: sensitive.New(slices.Clone(f.Bundle)), Public: true}}, nil
		}}
}

// identify returns the spec with an identity. Its files contain s0, k0 and b0, and its socket says
// "first" to each client.
func identify(t testing.TB, spec executor.Spec) executor.Spec {
	spec.Identity = &executor.Identity{Files: func() executor.IdentityFiles { return numbered(0) }, Mode: 0o400, Serve: func(socket *os.File) { greet(t, socket, "first") }}
	return spec
}

// greet sends text to each client of a listening socket, until the test ends.
func greet(t testing.TB, socket *os.File, text string) {
	defer socket.Close()
	l, err := net.FileListener(socket)
	must(t, err)
	answer(t, l, text)
}

// These scripts print the files of the task's identity, and what its socket says.
const (
	showFiles  = `cat /run/identity/svid.pem /run/identity/key.pem /run/identity/bundle.pem;`
	showSocket = `perl -MSocket -e 'socket S, AF_UNIX, SOCK_STREAM, 0; connect S, pack_sockaddr_un "/run/identity/api.sock" or die $!; print <S>, "\n"';`
)

// says runs a script in the task, and compares the words of its output with want.
func says(t *testing.T, task executor.Task, text, want string) {
	t.Helper()
	_, out, errs := execute(t, task, script(text))
	if got := strings.Join(strings.Fields(out+errs), " "); got != want {
		t.Errorf("the script %s says %q, want %q", text, got, want)
	}
}

func (s suite) needsIdentities(t *testing.T) {
	if s.e.SecretMounts() == "bind" {
		t.Skip("a kernel without detached mounts refuses all mounts")
	}
}

func renew(t *testing.T, task executor.Identified, n int, signal string) {
	t.Helper()
	if err := task.RenewIdentity(t.Context(), numbered(n), signal); err != nil {
		t.Fatalf("RenewIdentity(version %d) = %v", n, err)
	}
}

// testIdentity checks the life of an identity in each kind of task.
func testIdentity(t *testing.T, s suite) {
	s.needsIdentities(t)
	const own = "$(id -u):$(id -g)"
	t.Run("strict", func(t *testing.T) { s.checkIdentity(t, identify(t, s.spec("")), own) })
	t.Run("first", func(t *testing.T) {
		spec := mounting(s.under(taskspec.InitNever, ""), taskspec.Mount{Type: taskspec.MountTmpfs, Target: "/run", ReadOnly: true}, volume("", "/data"))
		s.checkIdentity(t, identify(t, spec), own)
	})
	t.Run("tokens", s.checkTokens)
	t.Run("company", s.checkCompany)
	if !s.OwnFiles {
		return
	}
	t.Run("read-only", func(t *testing.T) {
		spec := identify(t, s.ordinary(s.Image))
		spec.Container.User, spec.Container.ReadOnly = "1234:56", true
		spec.Identity.UID, spec.Identity.Mode = new(uint32(0)), 0o640
		s.checkIdentity(t, spec, "0:56")
	})
	t.Run("owner", func(t *testing.T) {
		spec := identify(t, s.ordinary(s.Image))
		spec.Identity.UID, spec.Identity.GID = new(uint32(999)), new(uint32(998))
		s.checkIdentity(t, spec, "999:998")
	})
}

// checkIdentity checks the folder at the start, and after a restarted daemon has renewed the files.
// The shell expands owner to UID:GID.
func (s suite) checkIdentity(t *testing.T, spec executor.Spec, owner string) {
	spec.Command = []string{"sh", "-c", "show() { echo $(" + showFiles + showSocket + "); }; trap show HUP; show; " + Idle}
	spec.Health = shell(showFiles)
	spec.Health.Timeout = patience
	task, line := s.startFollowed(t, spec)
	check := func(want string) {
		t.Helper()
		if got := line(); got != want {
			t.Fatalf("the program says %q, want %q", got, want)
		}
		says(t, task, `cd /run/identity; ls; stat -L -c %a key.pem svid.pem bundle.pem api.sock; stat -L -c %u:%g *.pem | grep -vx `+owner+`
			grep ' /run/identity' /proc/mounts | grep -c 'tmpfs ro,nosuid,nodev,noexec'; chmod 644 key.pem 2>&1 | grep -o Read-only`,
			fmt.Sprintf("api.sock both.pem bundle.pem current key.pem svid.pem trust.pem %o 444 444 666 1 Read-only", spec.Identity.Mode))
		words := strings.Fields(want)
		says(t, task, `cd /run/identity; cat both.pem trust.pem; stat -L -c %a both.pem trust.pem`,
			fmt.Sprintf("%s %s %o 444", words[1], words[2], spec.Identity.Mode))
	}
	check("s0 k0 b0 first")
	health(t, task, executor.HealthHealthy)

	adopted := as[executor.Identified](t, s.readopt(t, task))
	files, socket, err := adopted.ResumeIdentity(t.Context())
	if err != nil {
		t.Fatalf("ResumeIdentity() = %v", err)
	}
	greet(t, socket, "second")
	var got string
	_ = files.Key.Use(func(key []byte) error { got = string(slices.Concat(files.SVID, key, files.Bundle)); return nil })
	if want := "s0\nk0\nb0\n"; got != want {
		t.Errorf("ResumeIdentity() = %q, want %q", got, want)
	}
	renew(t, adopted, 1, "SIGHUP")
	check("s1 k1 b1 second")
}

// testIdentityRenewals checks the signals of renewals, that renewals may overlap with each other
// and with a Refresh, and the calls for a task that has ended.
func testIdentityRenewals(t *testing.T, s suite) {
	s.needsIdentities(t)
	spec := identify(t, s.spec(`until test -e /tmp/go; do sleep 0.05; done
		trap 'echo usr1' USR1; trap 'echo $(`+showFiles+`)' HUP; `+Idle))
	file, canary := secret("password")
	files := numbered(0)
	files.Key = file.Data
	spec.Secrets, spec.Identity.Files = []executor.SecretFile{file}, func() executor.IdentityFiles { return files }
	task := s.start(t, spec)
	Search(t, s.Paths(s.e)[0], canary, "while a task has an identity")
	first := as[executor.Identified](t, task)
	line, _ := follow(t, task, -1)

	// The program has no handler yet, so the next daemon owes the signal.
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := first.RenewIdentity(ctx, numbered(1), "SIGHUP"); warden.CodeOf(err) != warden.CodeTimeout {
		t.Fatalf("RenewIdentity(a program that handles no signal) = %v, want %s", err, warden.CodeTimeout)
	}
	says(t, task, showFiles+"touch /tmp/go", "s1 k1 b1")
	second := as[executor.Identified](t, s.readopt(t, task))
	renew(t, second, 1, "")
	if got := line(); got != "s1 k1 b1" {
		t.Fatalf("the program says %q, want its new files", got)
	}
	renew(t, second, 1, "SIGHUP") // Nothing has changed, so the next line must be usr1.

	var calls sync.WaitGroup
	for n := range 8 {
		calls.Go(func() {
			if err := second.RenewIdentity(t.Context(), numbered(10+n), ""); err != nil {
				t.Errorf("RenewIdentity() beside other calls = %v", err)
			}
		})
	}
	file.Data, file.Signal = sensitive.New([]byte("new")), "SIGUSR1"
	err := task.Refresh(t.Context(), []executor.SecretFile{file}, nil)
	if calls.Wait(); err != nil {
		t.Fatalf("Refresh() = %v", err)
	}
	if got := line(); got != "usr1" {
		t.Errorf("the program says %q, want usr1", got)
	}
	says(t, task, "echo $("+showFiles+`) | grep -cE 's(1.) k\1 b\1'`, "1")

	if err := task.Stop(t.Context(), 0); err != nil {
		t.Errorf("Stop() = %v", err)
	}
	renew(t, first, 2, "SIGHUP")
	for what, task := range map[string]executor.Task{"has ended": task, "has no identity": s.start(t, s.spec(Idle))} {
		if _, _, err := as[executor.Identified](t, task).ResumeIdentity(t.Context()); warden.CodeOf(err) != warden.CodeNotFound {
			t.Errorf("ResumeIdentity() of a task that %s = %v, want %s", what, err, warden.CodeNotFound)
		}
	}
}

func (s suite) refusesIdentity(t *testing.T, what string, spec executor.Spec) {
	t.Helper()
	task, err := s.e.Start(t.Context(), spec)
	if err == nil {
		_ = task.Remove(t.Context())
	}
	if left := s.Residue(t, s.e, spec.TaskID); warden.CodeOf(err) != warden.CodeInvalid || len(left) > 0 {
		t.Errorf("Start(an identity %s) = %v and left %q, want %s", what, err, left, warden.CodeInvalid)
	}
}

// IdentityBlocked checks that a task is rejected if h.Image has a link or a file in the way of the
// identity.
func IdentityBlocked(t *testing.T, e executor.Executor, h Host) {
	t.Helper()
	s := suite{Host: h, e: e}
	s.refusesIdentity(t, "whose path is taken", identify(t, s.ordinary(s.Image, "true")))
}

func testIdentityRefusals(t *testing.T, s suite) {
	spec := identify(t, s.spec("true"))
	if s.e.SecretMounts() == "bind" {
		s.refusesIdentity(t, "on an old kernel", spec)
		return
	}
	spec.Identity.UID = new(uint32(1 << 16))
	s.refusesIdentity(t, "of uid 65536", spec)
	s.refusesIdentity(t, "in a volume", identify(t, mounting(s.spec("true"), volume("", "/run"))))
	spec = identify(t, s.spec("true"))
	spec.Configs = []executor.SecretFile{config("/run/identity/bundle.pem", "other")}
	s.refusesIdentity(t, "below a config", spec)
}

// IdentityMoved checks that the daemon neither reads nor writes what a task has put in the place of
// its identity. h.Image must have no /run, because overlayfs renames no folder of an image.
func IdentityMoved(t *testing.T, e executor.Executor, h Host) {
	s := suite{Host: h, e: e}
	spec := identify(t, s.ordinary(s.Image, "sh", "-c", Idle))
	for _, name := range []string{"svid", "key", "bundle"} {
		file, _ := secret("current/" + name + ".pem")
		spec.Secrets = append(spec.Secrets, file)
	}
	task := s.start(t, spec)
	id := as[executor.Identified](t, task)
	for _, change := range []string{
		`perl -e 'rename "/run", "/moved" or die $!'; mkdir /run; cp -a /moved/identity /run`,
		// The secrets are a read-only tmpfs too, and have the same names.
		`rm -r /run/identity; perl -e 'symlink "/moved/secrets", "/run/identity" or die $!'`,
	} {
		says(t, task, change, "")
		_, _, resumed := id.ResumeIdentity(t.Context())
		renewed := id.RenewIdentity(t.Context(), numbered(1), "")
		if warden.CodeOf(resumed) != warden.CodeConflict || warden.CodeOf(renewed) != warden.CodeConflict {
			t.Errorf("after %s: ResumeIdentity() = %v and RenewIdentity() = %v, want %s", change, resumed, renewed, warden.CodeConflict)
		}
	}
	says(t, task, `rm -r /run; perl -e 'symlink "/moved", "/run"';`+showFiles, "s0 k0 b0")
	renew(t, id, 1, "")
	says(t, task, showFiles, "s1 k1 b1")
}

// MeasureIdentity starts the program alternately without and with an identity. It reports the
// median times of Start, and as added-ms the median difference within a pair.
//
// A start on a Docker Engine takes 400 ms, so the difference is rough there.
func MeasureIdentity(b *testing.B, e executor.Executor, p taskspec.Program) {
	took := map[string][]time.Duration{}
	start := func(metric string, id *executor.Identity) time.Duration {
		begin := time.Now()
		task, err := e.Start(b.Context(), executor.Spec{TaskID: warden.NewID(), Program: p, Identity: id})
		d := time.Since(begin)
		if err == nil {
			err = task.Remove(b.Context())
		}
		if err != nil {
			b.Fatal(err)
		}
		took[metric] = append(took[metric], d)
		return d
	}
	id := &executor.Identity{Files: func() executor.IdentityFiles { return numbered(0) }, Mode: 0o400, Serve: func(socket *os.File) { socket.Close() }}
	for b.Loop() {
		without, with := start("without-ms", nil), start("with-ms", id)
		took["added-ms"] = append(took["added-ms"], with-without)
	}
	for metric, all := range took {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2].Seconds()*1000, metric)
	}
}
