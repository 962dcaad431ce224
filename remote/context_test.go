package remote

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"warden"
	"warden/api"
	"warden/ca"
)

func TestFilesAsPeopleSaveThem(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(nil)
	path := f.path("a", ".json")
	good := string(must(os.ReadFile(path)))
	crlf := strings.ReplaceAll(good, "\n", "\r\n")
	utf16 := func(e unicode.Endianness, p unicode.BOMPolicy) string {
		return must(unicode.UTF16(e, p).NewEncoder().String(crlf))
	}
	for name, tc := range map[string]struct {
		text string
		want warden.Code
	}{
		"CRLF": {crlf, ""}, "BOM": {"\ufeff" + crlf, ""},
		"UTF-16LE": {utf16(unicode.LittleEndian, unicode.UseBOM), ""}, "UTF-16BE": {utf16(unicode.BigEndian, unicode.UseBOM), ""},
		"UTF-16LE without BOM": {utf16(unicode.LittleEndian, unicode.IgnoreBOM), ""},
		"at the limit":         {good + strings.Repeat(" ", FileMax-len(good)), ""},
		"over the limit":       {good + strings.Repeat(" ", FileMax-len(good)+1), warden.CodeTooLarge},
		"empty":                {"", warden.CodeCorrupt}, "cut": {good[:len(good)/2], warden.CodeCorrupt}, "null": {"null", warden.CodeCorrupt},
		"bad key":  {strings.Replace(good, `"Key": "MI`, `"Key": "AA`, 1), warden.CodeCorrupt},
		"bad root": {strings.Replace(good, `"Root": "MI`, `"Root": "AA`, 1), warden.CodeCorrupt},
		"newer":    {strings.Replace(good, `"Format": 1`, `"Format": 2`, 1), warden.CodeUnsupported},
	} {
		if err := os.WriteFile(path, []byte(tc.text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := f.Read("a")
		if warden.CodeOf(err) != tc.want || err != nil && !strings.Contains(err.Error(), path) || err == nil && string(must(Format(got))) != good {
			t.Errorf("%s: Read = %v, want [%s], with the path or the same context", name, err, tc.want)
		}
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Read("a"); warden.CodeOf(err) != warden.CodePermissions {
		t.Errorf("Read with mode 0640 = %v, want [permissions]", err)
	}
}

func TestAnOlderListIsIgnored(t *testing.T) {
	now, first, second := time.Now(), newCluster(t).root, newCluster(t).root
	list := func(index uint64, address string, rotated bool) *api.ManagerList {
		l := &api.ManagerList{Index: index, Managers: []*api.ManagerInfo{{Address: address}}}
		if rotated {
			l.RootCert, l.OldRoots = second, []*api.OldRoot{{Cert: first}}
		}
		return l
	}
	c := &Context{Root: first, Managers: List{list(10, "a", false)}, Listed: now}
	for _, step := range []struct {
		what  string
		list  *api.ManagerList
		after time.Duration
		want  bool
	}{
		{"only a higher index", list(11, "a", false), 0, false},
		{"the same list later", list(11, "a", false), listNoted, true},
		{"no managers", &api.ManagerList{Index: 12}, 0, false},
		{"another manager", list(20, "b", false), 0, true},
		{"a manager that lags", list(19, "a", false), warden.LeaseHold, false},
		{"a lower index after a recovery", list(15, "c", false), warden.PinStale, true},
		{"a new root", list(30, "c", true), 0, true},
		{"the old root again", list(99, "c", false), warden.PinStale, false},
	} {
		now = now.Add(step.after)
		if got := c.learn(step.list, now); got != step.want || got != (c.Managers.ManagerList == step.list) {
			t.Errorf("learn(%s) = %v, want %v", step.what, got, step.want)
		}
	}
	if !bytes.Equal(c.Root, second) {
		t.Error("the context does not trust the new root")
	}
}
