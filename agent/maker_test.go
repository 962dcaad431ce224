package agent_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/store"
	"warden/tmpfsmount"
)

// fakeNext is the state of a fake task's warden.NextDir. It is guarded by fakeExecutor.mu.
type fakeNext struct {
	dir    string // stands in for the tmpfs
	lost   bool
	closed bool
	taken  map[string]sensitive.Bytes
}

func (t *fakeTask) TakeNext(names []string) (_ map[string]sensitive.Bytes, err error) {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	dir, err := os.Open(t.next.dir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	t.next.taken, err = tmpfsmount.Dropbox{Mount: dir}.Read(names)
	return t.next.taken, err
}

func (t *fakeTask) DropNext()      { t.e.mu.Lock(); defer t.e.mu.Unlock(); t.next.closed = true }
func (t *fakeTask) LostNext() bool { t.e.mu.Lock(); defer t.e.mu.Unlock(); return t.next.lost }

// maker is a cluster with one task that makes the secrets a to z within a minute.
type maker struct {
	*cluster
	id   string
	stop func() error
}

func newMaker(t *testing.T, image string, change ...func(*api.TaskSpec)) *maker {
	m := &maker{}
	m.cluster = newCluster(t, func(c *cluster) []*api.Object {
		c.offline, c.node.Description = newFakeOffline(), &api.NodeDescription{ApplyVersion: warden.ApplyVersion}
		task := c.task(image)
		task.Spec.Makes = &api.Making{Secrets: strings.Split("abcdefghijklmnopqrstuvwxyz", ""), TimeoutNs: int64(time.Minute)}
		task.Spec.StopGraceNs = int64(5 * time.Minute)
		for _, f := range change {
			f(task.Spec)
		}
		m.id = task.Id
		return []*api.Object{store.Wrap(task)}
	})
	m.stop = m.run()
	return m
}

// end lets the running task fill its folder and exit.
func (m *maker) end(code int, write func(dir string) error) *fakeTask {
	m.awaitState(m.id, api.TaskState_TASK_RUNNING)
	task, dir := m.exec.task(m.id), m.t.TempDir()
	if err := write(dir); err != nil {
		m.t.Fatal(err)
	}
	m.exec.mu.Lock()
	task.next.dir = dir
	m.exec.mu.Unlock()
	task.end(executor.Exit{Code: code})
	return task
}

// files writes a file with the value for each letter of names.
func files(names string, value []byte) func(string) error {
	return func(dir string) (err error) {
		for _, name := range names {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, string(name)), value, 0o600))
		}
		return err
	}
}

// failed expects that the task fails with the text, and that the node has no values.
func (m *maker) failed(text string) {
	m.t.Helper()
	m.awaitState(m.id, api.TaskState_TASK_FAILED)
	if said := m.store.View().Task(m.id).Status.Error; !strings.Contains(said, text) || strings.Contains(said, "canary") {
		m.t.Errorf("the task's error is %q, want %q and no value", said, text)
	}
	m.hasNothing()
}

func (m *maker) hasNothing() {
	m.t.Helper()
	if reply, err := m.agent.Collect(m.id); warden.CodeOf(err) != warden.CodeNotFound {
		m.t.Errorf("Collect() = %v, %v, want %s", reply, err, warden.CodeNotFound)
	}
}

func TestMadeValuesAreCollectedAndWiped(t *testing.T) {
	for name, event := range map[string]func(*maker){
		"told to stop":  func(m *maker) { m.setDesired(m.id, api.TaskState_TASK_SHUTDOWN) },
		"removed":       func(m *maker) { m.remove(m.id) },
		"evicted":       func(m *maker) { _ = m.agent.StopAll(m.t.Context()) },
		"offline limit": func(m *maker) { m.offline.(*fakeOffline).reach() },
		"forgotten":     func(*maker) { time.Sleep(time.Minute) },
		"restarted":     func(m *maker) { m.stop(); m.agent = m.newAgent(); m.runAgent() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMaker(t, "host")
				m.awaitState(m.id, api.TaskState_TASK_RUNNING)
				m.hasNothing()
				time.Sleep(50 * time.Second)
				task := m.end(0, files("ba", []byte("canary")))
				m.awaitState(m.id, api.TaskState_TASK_COMPLETE)
				// The second call comes after the task's deadline, and after a redial.
				for range 2 {
					reply, err := m.agent.Collect(m.id)
					if v := reply.GetValues(); err != nil || len(v) != 2 || v[0].Name != "a" || string(v[1].Data) != "canary" {
						t.Fatalf("Collect() = %v, %v, want a and b", reply, err)
					}
					m.agent.Redial()
					time.Sleep(15 * time.Second)
				}
				event(m)
				time.Sleep(time.Second)
				m.hasNothing()
				m.exec.mu.Lock()
				defer m.exec.mu.Unlock()
				if task.next.taken["a"].Len() > 0 {
					t.Error("the value was not wiped")
				}
			})
		})
	}
}

func TestAMakerMayWriteNothing(t *testing.T) {
	m := newMaker(t, "host")
	m.end(0, files("", nil))
	m.awaitState(m.id, api.TaskState_TASK_COMPLETE)
	if reply, err := m.agent.Collect(m.id); err != nil || len(reply.Values) > 0 {
		t.Errorf("Collect() = %v, %v, want no values", reply, err)
	}
	m.id = warden.NewID()
	m.hasNothing()
}

func TestBadOutputFailsAMaker(t *testing.T) {
	full := bytes.Repeat([]byte("canary.."), warden.SecretBytesMax/8+1)
	for want, write := range map[string]func(dir string) error{
		`"a" is a symbolic link`: func(dir string) error { return os.Symlink("/etc/passwd", dir+"/a") },
		`"a" is a folder`:        func(dir string) error { return os.Mkdir(dir+"/a", 0o700) },
		`"a" is a pipe`:          func(dir string) error { return syscall.Mkfifo(dir+"/a", 0o600) },
		`"\n" is not a secret`:   files("a\n", []byte("canary")),
		`"a" is empty`:           files("a", nil),
		`bytes; the limit`:       files("a", full),
		`bytes together; the l`:  files("abcdefghijklmnopqrstuvwxyz"[:warden.MadeBytesMax/warden.SecretBytesMax+1], full[:warden.SecretBytesMax]),
	} {
		m := newMaker(t, "host")
		m.end(0, write)
		m.failed(want)
	}
}

func TestAMakerReportsAProblem(t *testing.T) {
	report := func(text, value string) func(string) error {
		return func(dir string) error {
			return errors.Join(os.WriteFile(filepath.Join(dir, warden.ProblemFile), []byte(text), 0o600), files("a", []byte(value))(dir))
		}
	}
	for written, want := range map[string]string{
		"": "", "not\x1b\xff\r\nrevoked\n": "not revoked", strings.Repeat("x", 4000): strings.Repeat("x", warden.ProblemMax),
	} {
		m := newMaker(t, "host")
		m.end(0, report(written, "canary"))
		m.awaitState(m.id, api.TaskState_TASK_COMPLETE)
		if reply, err := m.agent.Collect(m.id); err != nil || reply.Problem != want || len(reply.Values) != 1 {
			t.Errorf("Collect() = %v, %v, want one value and the problem %q", reply, err, want)
		}
	}
	// The empty value of a command that has failed does not hide the report.
	m := newMaker(t, "host")
	m.end(3, report("rate limit\n", ""))
	m.failed("exit code 3: rate limit")
}

func TestAFailedMakerLeavesNoValues(t *testing.T) {
	m := newMaker(t, "host")
	task := m.end(3, files("a", []byte("canary")))
	m.failed("exit code 3")
	m.await("the folder to go", func() bool { m.exec.mu.Lock(); defer m.exec.mu.Unlock(); return task.next.closed })
}

func TestAMountInNextDirIsRejected(t *testing.T) {
	m := newMaker(t, "host", func(s *api.TaskSpec) {
		s.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_TMPFS, Target: warden.NextDir + "/a"}}
	})
	m.awaitState(m.id, api.TaskState_TASK_REJECTED)
	if said := m.store.View().Task(m.id).Status.Error; !strings.Contains(said, "the values that the job makes") {
		t.Errorf("the task's error is %q, want the reason for which the path is taken", said)
	}
}

func (c *cluster) setAway(away bool) {
	c.mu.Lock()
	c.isAway = away
	c.mu.Unlock()
	c.agent.Redial()
}

// The timeout covers a slow pull and a program that ignores its stop signal, and needs no manager.
func TestAMakerTimesOut(t *testing.T) {
	for image, state := range map[string]api.TaskState{"slow": api.TaskState_TASK_STARTING, "stubborn": api.TaskState_TASK_RUNNING} {
		synctest.Test(t, func(t *testing.T) {
			m := newMaker(t, image)
			m.awaitState(m.id, state)
			m.setAway(true)
			for _, step := range []time.Duration{59 * time.Second, 2 * time.Second} {
				time.Sleep(step)
				if task := m.exec.task(m.id); task != nil && hasEnded(task) != (step < 59*time.Second) {
					t.Errorf("after %s more, ended = %t", step, hasEnded(task))
				}
			}
			m.setAway(false)
			m.failed("within 1m0s, the job's --makes-timeout")
		})
	}
}

// The limit of another job needs no manager either, and a restart of the daemon does not prolong
// it.
func TestAJobTimesOut(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := newMaker(t, "stubborn", func(s *api.TaskSpec) { s.Makes, s.TimeoutNs = nil, int64(time.Hour) })
			m.awaitState(m.id, api.TaskState_TASK_RUNNING)
			if time.Sleep(30 * time.Minute); restarts {
				m.stop()
				m.agent = m.newAgent()
				m.runAgent()
			}
			time.Sleep(29 * time.Minute)
			m.setAway(true)
			task := m.exec.task(m.id)
			if time.Sleep(5 * time.Minute); hasEnded(task) {
				t.Error("the task has ended before its grace period")
			}
			if time.Sleep(2 * time.Minute); !hasEnded(task) {
				t.Errorf("restarts = %t: the task outlasts its limit and its grace period", restarts)
			}
			m.setAway(false)
			m.failed("within 1h0m0s, the job's --job-timeout")
		})
	}
}

func TestAJobThatEndsWhileNoDaemonRunsKeepsItsResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMaker(t, "stubborn", func(s *api.TaskSpec) { s.Makes, s.TimeoutNs = nil, int64(time.Minute) })
		m.awaitState(m.id, api.TaskState_TASK_RUNNING)
		m.stop()
		m.end(0, func(string) error { return nil })
		time.Sleep(2 * time.Minute)
		m.agent = m.newAgent()
		m.runAgent()
		m.awaitState(m.id, api.TaskState_TASK_COMPLETE)
	})
}

func hasEnded(t *fakeTask) bool {
	select {
	case <-t.ended:
		return true
	default:
		return false
	}
}

func TestARestartFailsAMaker(t *testing.T) {
	for _, exits := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := newMaker(t, "stubborn")
			m.awaitState(m.id, api.TaskState_TASK_RUNNING)
			m.stop()
			synctest.Wait()
			task := m.exec.task(m.id)
			if task.next.lost = true; exits {
				task.end(executor.Exit{})
			}
			m.agent = m.newAgent()
			m.setAway(true)
			m.runAgent()
			if time.Sleep(time.Second); !hasEnded(task) {
				t.Error("the new daemon waits for a manager before it ends the task")
			}
			m.setAway(false)
			m.failed("daemon has restarted")
		})
	}
}
