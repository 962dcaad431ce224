package docker_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/docker"
	"warden/internal/running/lease"
	"warden/taskspec"
	"warden/test/testcluster"
)

func TestConformance(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	conformance.Run(t, func(t *testing.T) executor.Executor { return l.executor(t, tasksDir(t)) }, l.conforms(t))
}

func (l *lab) conforms(t *testing.T) conformance.Host {
	return conformance.Host{
		Image: l.base, NoImage: registry(t, http.StatusNotFound, unknownManifest) + "/none", OwnFiles: true, OwnNetns: true, IDs: true, Memory: true, Pids: taskspec.PidsStrict,
		Reopen:  func(t *testing.T, e executor.Executor) executor.Executor { return l.executor(t, e.(opened).dir) },
		Residue: func(t *testing.T, e executor.Executor, id string) []string { return l.residue(t, e.(opened).dir, id) },
		Paths:   func(e executor.Executor) []string { return []string{e.(opened).dir, "/dev/shm", "/run", l.runDir} },
		Stored:  l.storesNot,
	}
}

// storesNot checks that the canary is neither in `docker inspect` nor in the engine's files about
// the task's container.
func (l *lab) storesNot(t *testing.T, taskID, canary string) {
	c := l.inspect(t, taskID)
	if shown, err := json.Marshal(c); err != nil || strings.Contains(string(shown), canary) {
		t.Errorf("the engine shows the secret, or nothing: %v", err)
	}
	info, err := l.cli.Info(t.Context(), client.InfoOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if dir := filepath.Join(info.Info.DockerRootDir, "containers", c.ID); conformance.Search(t, dir, canary, "in the engine's folder") == 0 {
		t.Errorf("the engine's folder %s has no files", dir)
	}
}

// unknownManifest is a registry's response for an image that does not exist.
const unknownManifest = `{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}`

// registry starts a fake registry and returns its address. The registry answers every request for
// an image with code and body. If code is 0, it drops the connection instead.
func registry(t *testing.T, code int, body string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path == "/v2/":
		case code == 0:
			panic(http.ErrAbortHandler)
		default:
			w.WriteHeader(code)
			fmt.Fprint(w, body)
		}
	}))
	t.Cleanup(server.Close)
	return strings.TrimPrefix(server.URL, "http://")
}

// TestRegistries checks that the executor distinguishes a missing image from a temporary failure in
// the registry errors that a real engine reports.
func TestRegistries(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	for _, c := range []struct {
		code int
		body string
		want warden.Code
		says string
	}{
		{http.StatusNotFound, unknownManifest, warden.CodeInvalid, "its registry does not have the image"},
		{http.StatusUnauthorized, `{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}`, warden.CodeInvalid, "requires a login"},
		{http.StatusTooManyRequests, `{"errors":[{"code":"TOOMANYREQUESTS","message":"You have reached your pull rate limit"}]}`, warden.CodeUnavailable, "limits the number"},
		{http.StatusTooManyRequests, "slow down", warden.CodeUnavailable, "limits the number"},
		{http.StatusServiceUnavailable, "", warden.CodeUnavailable, "its registry has an internal error"},
		{http.StatusBadGateway, "<html>", warden.CodeUnavailable, "its registry has an internal error"},
		{0, "", warden.CodeUnavailable, "its registry cannot be reached"},
	} {
		t.Run(fmt.Sprint(c.code, " ", c.body), func(t *testing.T) {
			t.Parallel()
			e := l.executor(t, tasksDir(t))
			_, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: registry(t, c.code, c.body) + "/any:1", Command: []string{"true"}}})
			if warden.CodeOf(err) != c.want || !strings.Contains(fmt.Sprint(err), c.says) || warden.HintOf(err) == "" {
				t.Errorf("Start() = %v (hint: %s), want code %s and %q", err, warden.HintOf(err), c.want, c.says)
			}
		})
	}
}

// TestContainerIsConfined checks the security settings that the executor gives every container.
func TestContainerIsConfined(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	image := l.image(t, "HEALTHCHECK --interval=1s CMD /bin/true", "LABEL warden.task=stray")
	task := start(t, e, executor.Spec{ServiceName: "confined", Program: taskspec.Program{Image: image, Command: []string{"sleep", "60"}, Labels: map[string]string{"tier": "front", "warden.task": "stray"},
		LimitNanoCPUs: 250_000_000, LimitMemoryBytes: 64 << 20, StopGrace: 1500 * time.Millisecond}})
	c := l.inspect(t, task.ID())
	h := c.HostConfig
	switch {
	case h.Privileged, h.PublishAllPorts, h.AutoRemove, len(h.CapAdd) > 0, len(h.Binds) > 0, len(h.PortBindings) > 0, h.PidMode != "", h.UTSMode != "", h.UsernsMode != "":
		t.Errorf("the container has rights: %+v", h)
	case !slices.Equal(h.CapDrop, []string{"ALL"}), !slices.Equal(h.SecurityOpt, []string{"no-new-privileges"}), !h.ReadonlyRootfs, h.RestartPolicy.Name != "no",
		h.IpcMode != "none", h.CgroupnsMode != "private", *h.PidsLimit != taskspec.PidsStrict, *h.Init, h.LogConfig.Type != "local":
		t.Errorf("the container is not confined: %+v", h)
	case h.NanoCPUs != 250_000_000, h.Memory != 64<<20, h.MemorySwap != 64<<20, *c.Config.StopTimeout != 2:
		t.Errorf("limits = %d, %d, %d, %d s", h.NanoCPUs, h.Memory, h.MemorySwap, *c.Config.StopTimeout)
	case c.State.Health != nil && c.State.Health.Status != container.NoHealthcheck, c.Config.Labels["warden.service"] != "confined", c.Config.Labels["tier"] != "front":
		t.Errorf("config = %+v, health %+v", c.Config, c.State.Health)
	case c.Name != "/warden-"+task.ID(), c.Config.Image != image:
		t.Errorf("name = %s, image %s", c.Name, c.Config.Image)
	}
	// The OOM killer must pick the program before the init process.
	for pid, want := range map[string]string{fmt.Sprint(c.State.Pid): "0", child(t, c.State.Pid): "500"} {
		if b, err := os.ReadFile("/proc/" + pid + "/oom_score_adj"); err != nil || strings.TrimSpace(string(b)) != want {
			t.Errorf("oom_score_adj of %s = %q, %v, want %s", pid, b, err, want)
		}
	}
	for _, m := range c.Mounts {
		if m.RW {
			t.Errorf("the container can write to the host's %s", m.Source)
		}
	}
}

// hostIDs returns the UIDs and GIDs of a container's init process and program, as the host sees
// them.
func hostIDs(t *testing.T, pid int) (all []string) {
	t.Helper()
	for _, name := range []string{fmt.Sprint(pid), child(t, pid)} {
		b, err := os.ReadFile("/proc/" + name + "/status")
		if err != nil {
			t.Fatal(err)
		}
		ids := ""
		for line := range strings.Lines(string(b)) {
			if f := strings.Fields(line); f[0] == "Uid:" || f[0] == "Gid:" {
				ids += strings.Join(slices.Compact(f[1:]), ",") + " "
			}
		}
		all = append(all, strings.TrimSpace(ids))
	}
	return all
}

func child(t *testing.T, pid int) string {
	t.Helper()
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	if err == nil && len(strings.Fields(string(children))) == 1 {
		return strings.Fields(string(children))[0]
	}
	all, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range all {
		b, _ := os.ReadFile(path)
		if f := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:])); len(f) > 1 && f[1] == fmt.Sprint(pid) {
			return filepath.Base(filepath.Dir(path))
		}
	}
	t.Fatalf("process %d has no child", pid)
	return ""
}

// TestUsers checks that a task runs as the user of its image, but never as UID 0 of the host. That
// user must own the task's secrets.
func TestUsers(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	seen := map[string]bool{}
	for _, c := range []struct{ user, want string }{
		{"", ""}, {"root", ""}, {"0", ""}, {"0:1235", ""}, {"1234:1235", "1234 1235"}, {"app", "1234 1235"}, {"4321", "4321 0"},
	} {
		image := l.base
		if c.user != "" {
			image = l.image(t, "USER "+c.user)
		}
		file, canary := password()
		task := start(t, e, executor.Spec{Program: taskspec.Program{Image: image, Command: script("read -r s < /run/secrets/password; echo $s $HOME; exec sleep 60")}, Secrets: []executor.SecretFile{file}})
		got, home, _ := strings.Cut(firstLine(t, task), " ")
		if got != canary {
			t.Errorf("USER %q: secret = %q", c.user, got)
		}
		ids := hostIDs(t, l.inspect(t, task.ID()).State.Pid)
		var uid, gid int
		if _, err := fmt.Sscan(ids[0], &uid, &gid); err != nil || ids[0] != ids[1] {
			t.Fatalf("USER %q: ids = %q, %v", c.user, ids, err)
		}
		if c.want == "" && (uid < 100_000 || uid != gid || seen[ids[0]] || home != "/tmp") || c.want != "" && ids[0] != c.want {
			t.Errorf("USER %q: ids = %q, home %q", c.user, ids, home)
		}
		seen[ids[0]] = true
	}
	for _, user := range []string{"toor", "nobody-knows-it"} { // toor is another name for UID 0
		id := warden.NewID()
		_, err := e.Start(t.Context(), executor.Spec{TaskID: id, Program: taskspec.Program{Image: l.image(t, "USER "+user), Command: []string{"sleep", "60"}}})
		if warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "" {
			t.Errorf("Start(USER %s) = %v (hint: %s)", user, err, warden.HintOf(err))
		}
		if left := l.residue(t, e.dir, id); len(left) > 0 {
			t.Errorf("Start(USER %s) left %q", user, left)
		}
	}
}

// TestWritablePlaces checks that the task's user can write to /run, /tmp and the image's volumes,
// including the files in those volumes, no matter who owns them in the image. A symbolic link in a
// volume must not cause changes outside the volume.
func TestWritablePlaces(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	files := l.image(t, `RUN mkdir -p /run/app /data/sub /closed && touch /data/sub/file && chmod 755 /run /tmp && chmod 555 /closed && perl -e 'symlink("/etc/passwd","/data/link") or die $!'`,
		`VOLUME ["/data","/closed","/run/state"]`)
	file, canary := password()
	for _, user := range []string{"root", "app"} {
		image := l.build(t, "FROM "+files+"\nUSER "+user+"\n", nil)
		task := start(t, e, executor.Spec{Secrets: []executor.SecretFile{file}, Program: taskspec.Program{Image: image, Command: script(
			`set -e; for d in /run /tmp /var/tmp /dev/shm /data /data/sub /closed /run/state; do touch $d/new; done; echo more >>/data/sub/file; stat -c %u /etc/passwd; cat /run/secrets/password`)}})
		if exit := wait(t, task); exit.Code != 0 || logs(t, task) != "0\n"+canary+"\n" {
			t.Errorf("USER %s: ended with %+v, log %q", user, exit, logs(t, task))
		}
	}
}

// TestCommands checks that a task's arguments replace the image's CMD and are appended to its
// ENTRYPOINT, as with docker run.
func TestCommands(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	const entrypoint, cmd = `ENTRYPOINT ["/bin/sh","-c","echo $0 $* $COLOUR $SIZE"]`, `CMD ["a","b c"]`
	for _, c := range []struct {
		lines, command []string
		want           string
	}{
		{[]string{entrypoint, cmd}, nil, "a b c blue 7"}, {[]string{entrypoint, cmd}, []string{"x"}, "x blue 7"}, {[]string{`CMD ["printf","of image"]`}, nil, "of image"},
		{[]string{`CMD ["printf","of image"]`}, []string{"printf", "of task"}, "of task"}, {[]string{"CMD printf shell"}, nil, "shell"},
	} {
		task := start(t, e, executor.Spec{Program: taskspec.Program{Image: l.image(t, append(c.lines, "ENV COLOUR=red SIZE=7")...), Command: c.command, Env: []string{"COLOUR=blue"}}})
		if exit := wait(t, task); exit.Code != 0 || strings.TrimSpace(logs(t, task)) != c.want {
			t.Errorf("%q with %q ended with %+v, log %q", c.lines, c.command, exit, logs(t, task))
		}
	}
}

// TestRefusals checks that a task that can never run is rejected with a hint and leaves nothing
// behind.
func TestRefusals(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	sleep := []string{"sleep", "60"}
	file, _ := password()
	wantRefusal := func(call string, err error, hint string) {
		t.Helper()
		if code, got := warden.CodeOf(err), warden.HintOf(err); code != warden.CodeInvalid || !strings.Contains(got, hint) {
			t.Errorf("%s = %v [%s] with the hint %q, want [invalid] and %q", call, err, code, got, hint)
		}
	}
	linked := l.image(t, `RUN ["/usr/bin/perl","-e","mkdir('/elsewhere') && symlink('/elsewhere','/run') or die $!"]`)
	for name, c := range map[string]struct {
		image   string
		command []string
		secrets []executor.SecretFile
		hint    string
	}{
		"image host":         {"host", sleep, nil, "a node with the process executor"},
		"no image":           {"", sleep, nil, "name:tag"},
		"path as image":      {"../containers/x", sleep, nil, "name:tag"},
		"query as image":     {"a?b=c", sleep, nil, "name:tag"},
		"no command":         {l.base, nil, nil, "give a command"},
		"link to secrets":    {linked, sleep, []executor.SecretFile{file}, "build the image without that link"},
		"volume for secrets": {l.image(t, "VOLUME /run/secrets"), sleep, nil, "build the image without that VOLUME"},
	} {
		spec := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: c.image, Command: c.command}, Secrets: c.secrets}
		_, err := e.Start(t.Context(), spec)
		wantRefusal("Start("+name+")", err, c.hint)
		if left := l.residue(t, e.dir, spec.TaskID); len(left) > 0 {
			t.Errorf("Start(%s) left %q", name, left)
		}
	}
	leased := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: l.base, Command: sleep}, Lease: lease.New(lease.Now().Add(time.Hour))}
	_, err := e.Start(t.Context(), leased)
	wantRefusal("Start(a lease)", err, "--executor process")
	_, err = docker.New(tasksDir(t), self, "tcp://127.0.0.1:2375", nil)
	wantRefusal("New(tcp)", err, "unix://")
}

// TestStopSignal checks that Stop sends the image's STOPSIGNAL to the task.
func TestStopSignal(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	for signal, code := range map[string]int{"SIGUSR1": 3, "12": 4, "SIGRTMIN+3": 5, "SIGTERM": 6} {
		task := start(t, e, executor.Spec{Program: taskspec.Program{Image: l.image(t, "STOPSIGNAL "+signal), Command: []string{"/usr/bin/perl", "-e",
			"$SIG{USR1} = sub { exit 3 }; $SIG{USR2} = sub { exit 4 }; $SIG{NUM37} = sub { exit 5 }; $SIG{TERM} = sub { exit 6 }; $| = 1; print qq(ready\\n); select undef, undef, undef, 0.01 while 1"}}})
		if got := firstLine(t, task); got != "ready" {
			t.Fatalf("first line = %q", got)
		}
		if err := task.Stop(t.Context(), limit); err != nil {
			t.Fatal(err)
		}
		if exit := wait(t, task); exit.Code != code {
			t.Errorf("STOPSIGNAL %s: ended with %+v, want code %d", signal, exit, code)
		}
	}
}

// TestVolumesGo checks that an image's anonymous volumes are removed with the task.
func TestVolumesGo(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	image := l.image(t, "VOLUME /data")
	task, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: image, Command: []string{"sleep", "60"}}})
	if err != nil {
		t.Fatal(err)
	}
	var volumes []string
	for _, m := range l.inspect(t, task.ID()).Mounts {
		if m.Name != "" {
			volumes = append(volumes, m.Name)
		}
	}
	if err := task.Remove(t.Context()); err != nil || len(volumes) != 1 {
		t.Fatalf("Remove() = %v, volumes %q", err, volumes)
	}
	if _, err := l.cli.VolumeInspect(t.Context(), volumes[0], client.VolumeInspectOptions{}); !errdefs.IsNotFound(err) {
		t.Errorf("volume %s is still there: %v", volumes[0], err)
	}
}

// TestTwoDaemons checks that two daemons with separate state directories can share an engine
// without touching each other's containers.
func TestTwoDaemons(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	one, other := l.executor(t, tasksDir(t)), l.executor(t, tasksDir(t))
	task := start(t, one, executor.Spec{Program: taskspec.Program{Command: []string{"sleep", "60"}}})
	if tasks, err := other.Adopt(t.Context()); err != nil || len(tasks) != 0 {
		t.Errorf("Adopt() of another daemon = %d tasks, %v", len(tasks), err)
	}
	if !l.inspect(t, task.ID()).State.Running {
		t.Error("another daemon ended the task")
	}
}

// TestStrayContainer checks that Adopt removes a container that belongs to this state directory but
// has no task record.
func TestStrayContainer(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	task := start(t, e, executor.Spec{Program: taskspec.Program{Command: []string{"sleep", "60"}}})
	if err := os.RemoveAll(filepath.Join(e.dir, task.ID())); err != nil {
		t.Fatal(err)
	}
	if tasks, err := l.executor(t, e.dir).Adopt(t.Context()); err != nil || len(tasks) != 0 {
		t.Errorf("Adopt() = %d tasks, %v", len(tasks), err)
	}
	l.awaitSwept(t, e.dir, task.ID())
	if exit := wait(t, task); exit.Code == 0 {
		t.Errorf("ended with %+v", exit)
	}
}

// TestLogsOfBytes checks that Logs returns binary output unchanged.
func TestLogsOfBytes(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	task := start(t, e, executor.Spec{Program: taskspec.Program{Command: script(`printf '\377\376\r\001\n\n' >&2`)}})
	wait(t, task)
	if got := logs(t, task); got != "\xff\xfe\r\x01\n\n" {
		t.Errorf("Logs() = %q", got)
	}
}

// realGate opens an executor that uses the warden binary as the gate, instead of the test binary.
func (l *lab) realGate(t testing.TB) opened {
	t.Helper()
	dir := emptyTasksDir(t)
	e, err := docker.New(dir, filepath.Join(testcluster.Bin(t), "warden"), l.host, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatalf("New() = %v", err)
	}
	return opened{e, l, dir}
}
