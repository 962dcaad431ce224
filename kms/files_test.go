package main

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"warden"
	"warden/test/softhsm"
)

func TestOnlyModulesThatRootInstalled(t *testing.T) {
	host := fstest.MapFS{}
	add := func(name string, mode fs.FileMode, uid uint32, target string) {
		host[name] = &fstest.MapFile{Mode: mode, Sys: &syscall.Stat_t{Uid: uid}, Data: []byte(target)}
		for dir := path.Dir(name); host[dir] == nil; dir = path.Dir(dir) {
			host[dir] = &fstest.MapFile{Mode: fs.ModeDir | 0o755, Sys: &syscall.Stat_t{}}
		}
	}
	add("tmp", fs.ModeDir|fs.ModeSticky|0o777, 0, "")
	add("usr/lib/state", fs.ModeDir|0o711, 0, "")
	add("usr/lib/staff", fs.ModeDir|0o775, 0, "")
	add("usr/lib/user.so", 0o444, 1000, "")
	add("usr/lib/open.so", 0o646, 0, "")
	for _, dir := range []string{"usr/lib", "usr/library", "opt/vendor", "var/lib/warden/image", "usr/lib/state/image", "usr/lib/staff/sub"} {
		add(dir+"/m.so", 0o644, 0, "")
	}
	for name, target := range map[string]string{
		"lib": "usr/lib", "usr/lib/vendor.so": "../../opt/vendor/m.so", "usr/lib/data": "/var/lib",
		"usr/lib/detour.so": "/tmp/back.so", "tmp/back.so": "/usr/lib/m.so", "usr/lib/loop.so": "loop.so",
	} {
		add(name, fs.ModeSymlink|0o777, 0, target)
	}
	for name, want := range map[string]string{
		"/lib/m.so":                       "/usr/lib/m.so",
		"/usr/lib/vendor.so":              "/opt/vendor/m.so",
		"/usr/lib/none.so":                "unavailable",
		"/usr/lib/loop.so":                "invalid",
		"m.so":                            "denied",
		"/opt/none.so":                    "denied",
		"/usr/library/m.so":               "denied",
		"/usr/lib/../../opt/vendor/m.so":  "denied",
		"/var/lib/warden/image/m.so":      "denied",
		"/usr/lib/data/warden/image/m.so": "denied",
		"/usr/lib/state/image/m.so":       "denied",
		"/usr/lib/staff/sub/m.so":         "denied",
		"/usr/lib/user.so":                "denied",
		"/usr/lib/open.so":                "denied",
		"/usr/lib/detour.so":              "denied",
	} {
		if got, err := trustedModule(host, name); cmp.Or(string(warden.CodeOf(err)), got) != want {
			t.Errorf("trustedModule(%s) = %q, %v, want %s", name, got, err, want)
		}
	}
}

func TestOtherCodeIsNotLoaded(t *testing.T) {
	self, err := os.Executable()
	must(t, err)
	if err := checkExports(self); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("checkExports(the test) = %v, want [invalid]", err)
	}
}

func TestPINFiles(t *testing.T) {
	const pin = softhsm.PIN
	dir := t.TempDir() + "/pins/"
	must(t, os.Mkdir(dir, 0o700))
	full := pin + strings.Repeat(" ", pinBytesMax-len(pin))
	for name, text := range map[string]string{"full": full, "long": full + " ", "empty": "\n", "lines": pin + "\nmore", "open": pin, "../other": pin} {
		must(t, os.WriteFile(dir+name, []byte(text), 0o600))
	}
	must(t, os.Chmod(dir+"open", 0o640))
	must(t, os.Symlink("../other", dir+"link"))
	must(t, syscall.Mkfifo(dir+"fifo", 0o600))
	for name, want := range map[string]string{
		"full": pin, "long": "invalid", "empty": "invalid", "lines": "invalid", "none": "unavailable",
		"open": "denied", "link": "denied", "fifo": "denied", "../other": "denied", "../none": "denied",
	} {
		if got, err := readPIN(dir, dir+name); cmp.Or(string(warden.CodeOf(err)), got) != want || err != nil && strings.Contains(err.Error(), pin) {
			t.Errorf("readPIN(%s) = %q, %v, want %s", name, got, err, want)
		}
	}
}
