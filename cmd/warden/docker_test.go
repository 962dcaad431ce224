package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/dockertls"
	"warden/taskspec"
)

func TestDockerAddress(t *testing.T) {
	for given, want := range map[string]string{
		"": "", "0.0.0.0": "0.0.0.0:2376", ":2376": ":2376", "tcp://10.0.0.1:443": "10.0.0.1:443", "::1": "[::1]:2376", "[::]": "[::]:2376", "m1.example": "m1.example:2376",
		"2376": "refused", "10.0.0": "refused", "a:b:c": "refused", ":0": "refused", ":65536": "refused", "unix:///run/a.sock": "refused", "10.0.0.1:2377": "refused",
	} {
		got, err := dockerAddress(given, "0.0.0.0:2377")
		if warden.CodeOf(err) == warden.CodeUsage {
			got = "refused"
		}
		if got != want {
			t.Errorf("dockerAddress(%q) = %q, %v, want %q", given, got, err, want)
		}
	}
}

func TestOwnCANeedsAllFlags(t *testing.T) {
	_, err := dockerOptions{listen: ":2376", files: dockertls.Paths{Cert: "cert.pem"}}.open(nil)
	if warden.CodeOf(err) != warden.CodeUsage || !strings.HasSuffix(err.Error(), "missing: --tls-key, --tls-ca") {
		t.Errorf("open = %v, want a usage error that names the missing flags", err)
	}
}

// linkedRun returns a folder and a symlink to it, like /run and /var/run.
func linkedRun(t *testing.T) (run, link string) {
	run, link = t.TempDir(), filepath.Join(t.TempDir(), "run")
	if err := os.Symlink(run, link); err != nil {
		t.Fatal(err)
	}
	return run, link
}

func TestDockerSocketIsNoOtherSocket(t *testing.T) {
	run, link := linkedRun(t)
	t.Setenv("DOCKER_HOST", "unix://"+link+"/docker.sock")
	for _, c := range []struct{ path, executor, want string }{
		{"unix://" + run + "/api.sock", "auto", "auto"},
		{run + "/docker.sock", "auto", "process"},
		{run + "/docker.sock", "docker", "the socket of the Docker Engine"},
		{link + "/new/../new/warden.sock", "auto", "also the local socket"},
		{"@docker", "auto", "abstract"},
		{"tcp://127.0.0.1:2376", "auto", "not a path"},
	} {
		o := options{socket: run + "/new/warden.sock", executor: c.executor, docker: dockerOptions{socket: c.path}}
		_, err := o.dockerSocket(t.TempDir())
		if err == nil && o.executor != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("dockerSocket(%s) = %v with the executor %s, want %q", c.path, err, o.executor, c.want)
		}
	}
}

func TestSocketsAreGuarded(t *testing.T) {
	run, link := linkedRun(t)
	t.Chdir(link)
	o := options{socket: "local/warden.sock", docker: dockerOptions{socket: link + "/api/docker.sock"}}
	guarded := o.node(filepath.Join(t.TempDir(), "tasks")).Guarded
	for _, source := range []string{run, run + "/api", run + "/api/docker.sock", run + "/local"} {
		if lacks := taskspec.LacksPaths(source, []string{run}, guarded); len(lacks) == 0 {
			t.Errorf("a zone that allows %s may mount %s", run, source)
		}
	}
	if lacks := taskspec.LacksPaths(run+"/api", []string{run, run + "/api/docker.sock"}, guarded); len(lacks) > 0 {
		t.Errorf("a zone that allows the socket by its name lacks %v", lacks)
	}
}

func TestGuardFollowsTheKernel(t *testing.T) {
	run, link := linkedRun(t)
	t.Chdir(link)
	want := filepath.Join(filepath.Dir(run), "api", "docker.sock")
	for _, path := range []string{"../api/docker.sock", link + "/../api/docker.sock", link + "/../api//docker.sock"} {
		if got := placeOf(path); got != want {
			t.Errorf("placeOf(%s) = %s, want %s", path, got, want)
		}
	}
}

func TestFilesOfTheOwnCAAreGuarded(t *testing.T) {
	dir := t.TempDir()
	o := options{socket: warden.DefaultSocket, docker: dockerOptions{files: dockertls.Paths{Cert: dir + "/cert.pem", Key: dir + "/key.pem", CA: dir + "/ca.pem"}}}
	lacks := taskspec.LacksPaths(dir, []string{dir}, o.node(filepath.Join(t.TempDir(), "tasks")).Guarded)
	if want := []string{dir + "/key.pem", dir + "/ca.pem"}; !slices.Equal(lacks, want) {
		t.Errorf("a zone that allows %s lacks %v, want %v", dir, lacks, want)
	}
}

func TestCredentialsOfTheHostAreHidden(t *testing.T) {
	t.Setenv("WARDEN_KMS_PIN_DIR", "/nowhere/pins")
	o := options{socket: warden.DefaultSocket, discovery: discoveryOptions{tokenFile: "/nowhere/token"}}
	if got, want := o.node("/state/tasks").Hidden, []string{"/etc/warden", "/nowhere/pins", "/nowhere/token"}; !slices.Equal(got, want) {
		t.Errorf("the hidden paths = %v, want %v", got, want)
	}
}
