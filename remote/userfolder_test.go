package remote

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"warden/ca"
)

func TestWindowsKeepsKeysOutOfTheRoamingProfile(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	roaming, local := t.TempDir(), t.TempDir()
	old := Folder(filepath.Join(roaming, "warden"))
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(os.Rename(string(c.login(aged)), string(old)))
	check(old.Use("a"))
	before := must(os.ReadFile(old.path("a", ".json")))
	defer func(was string) { system = was }(system)
	system = "windows"
	t.Setenv("WARDEN_CONFIG", "")
	t.Setenv("AppData", roaming)
	t.Setenv("LocalAppData", local)
	f := UserFolder()
	if want := Folder(filepath.Join(local, "warden")); f != want {
		t.Fatalf("UserFolder() = %s, want %s", f, want)
	}
	wantFiles := func(when string, want ...string) {
		t.Helper()
		var got []string
		for name, folder := range map[string]Folder{"local": f, "roaming": old} {
			for _, path := range must(filepath.Glob(string(folder) + "/contexts/*.json")) {
				got = append(got, name+"/"+filepath.Base(path))
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s: the files are %q, want %q", when, got, want)
		}
	}

	_, _, err := command(t.Context(), f, must(f.Current()))
	check(err)
	check(f.Use("a"))
	if slices.Equal(must(os.ReadFile(old.path("a", ".json"))), before) {
		t.Error("the old context has not renewed its key")
	}
	wantFiles("after a renewal", "roaming/a.json")

	check(os.Mkdir(filepath.Join(string(old), "sealed"), 0o700))
	for name, want := range map[string]Folder{"sealed": old, "audit": f} {
		if got := f.Locate(name); got != filepath.Join(string(want), name) {
			t.Errorf("Locate(%s) = %s, want it in %s", name, got, want)
		}
	}

	check(f.add(t.Context(), "b", must(f.Read("a"))))
	wantFiles("after a login", "local/b.json", "roaming/a.json")
	if got := must(f.Names()); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("Names() = %q, want a and b", got)
	}
	check(f.add(t.Context(), "a", must(f.Read("a"))))
	wantFiles("after a login with the old name", "local/a.json", "local/b.json")

	// Another machine brings its copy back.
	check(os.WriteFile(old.path("a", ".json"), before, 0o600))
	check(f.Remove(t.Context(), "a"))
	wantFiles("after the removal", "local/b.json")
	if got := must(f.Current()); got != Default {
		t.Errorf("Current() = %s, want %s", got, Default)
	}

	t.Setenv("WARDEN_CONFIG", t.TempDir())
	if got := UserFolder(); got.roaming() != got {
		t.Errorf("WARDEN_CONFIG falls back to %s", got.roaming())
	}
}
