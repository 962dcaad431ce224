package discovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
)

func TestLists(t *testing.T) {
	for text, want := range map[string]string{
		"192.0.2.1": "192.0.2.1:2377", "192.0.2.1:99": "192.0.2.1:99", "m1": "m1:2377", "m1.example:2378": "m1.example:2378", "m1.example.": "m1.example.:2377",
		"2001:db8::1": "[2001:db8::1]:2377", "[2001:db8::1]:5": "[2001:db8::1]:5", "[2001:db8::1]": "[2001:db8::1]:2377", "fe80::1%eth0": "[fe80::1%eth0]:2377",
		`"[2001:db8::1]:5"`: "[2001:db8::1]:5", " b, a:1 ,b,": "b:2377 a:1", "nodes://a,b": "a:2377 b:2377",
		"192.0.2.[9:10]:5": "192.0.2.9:5 192.0.2.10:5", "m[09:10].example": "m09.example:2377 m10.example:2377",
	} {
		if got, err := source(t, text, nil).Find(t.Context()); strings.Join(got, " ") != want {
			t.Errorf("Find(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	for _, text := range []string{
		"", ",", ":2377", "m1:", "m1:0", "m1:70000", "m1:x", "a:b:c", "a b", "192.0.2.256", "192.0.2", strings.Repeat("a", 300), "m[2:1]", "m[0:99999]",
		"WDNTKN-1-hunter2", "AGE-SECRET-KEY-1hunter2", "dns://wdninv-1-hunter2", "http://hunter2", "token://hunter2", "file://", "file:///\x1b[2J", "dns+tls://a", "etcd+x://a",
		"dns://", "dns://192.0.2.1", "dns://a/b/c", "etcd://", "etcd:///path", "consul://a,/p", "zk://a/b c", "etcd://a/../b", "zk://" + strings.Repeat("a,", serversMax) + "a",
		"zk://user:hunter2@a", "etcd://user:hunter2/x@a", "consul://a/p?token=hunter2",
	} {
		_, err := Parse(text, env{}.get)
		if warden.CodeOf(err) != warden.CodeUsage || warden.HintOf(err) == "" || strings.Contains(err.Error()+warden.HintOf(err), "hunter2") {
			t.Errorf("Parse(%q) = %v, want [usage] with a hint and without the secret", text, err)
		}
	}
}

// A URL gives its back end's servers with default ports, and its folder, names or path. The
// portable form of a relative file names the same file by its absolute path.
func TestURLs(t *testing.T) {
	for text, want := range map[string]string{
		"etcd://a,b:1/x/y/": "[a:2379 b:1] /x/y/warden/managers false", "ETCD+https://[::1]": "[[::1]:2379] /warden/managers true",
		"consul://a/": "[a:8500] /warden/managers false", "consul+https://a": "[a:8501] /warden/managers true",
		"zk://a,b/x": "[a:2181 b:2181] /x/warden/managers false", "dns://a.test": "[] [a.test]", "dns:///a.test:1": "[] [a.test:1]", "dns://s/a,b": "[s:53] [a b]",
		"file:///a%20b": "/a b", "file://localhost/a": "/a", "file://a/100%": "a/100%",
	} {
		var got string
		switch b := source(t, text, nil).backend.(type) {
		case *etcd:
			got = fmt.Sprint(b.addresses, " ", b.folder, " ", b.usesTLS())
		case *consul:
			got = fmt.Sprint(b.addresses, " ", b.folder, " ", b.usesTLS())
		case *zooKeeper:
			got = fmt.Sprint(b.addresses, " ", b.folder, " ", b.usesTLS())
		case *dns:
			got = fmt.Sprint(b.addresses, b.names)
		case file:
			got = string(b)
		}
		if got != want {
			t.Errorf("Parse(%q) = %s, want %s", text, got, want)
		}
	}
	if got, want := source(t, source(t, "file://a%2520", nil).Portable(), nil).backend, file(filepath.Join(must(os.Getwd()), "a%20")); got != want {
		t.Errorf("the portable form names %q, want %q", got, want)
	}
}

func TestFiles(t *testing.T) {
	for _, content := range []string{
		"\ufeff# managers\r\n\r\na # the first\r\n\t b:1\u00a0\r\n", "a\rb:1\r", "a, b:1", "a\n\ufeffb:1\n\x1a", "\xff\xfea\x00\r\x00\n\x00b\x00:\x001\x00", "# K\xf6ln\na\nb:1",
	} {
		wantAddresses(t, source(t, "file://"+write(t, content), nil), "a:2377", "b:1")
	}
	for content, want := range map[string]string{
		"a\r\n\r\nhunter2 b": "line 3", "WDNTKN-1-hunter2": "line 1", "# none\n": "no address", strings.Repeat("\n", answerMax+1): "more than",
	} {
		_, err := source(t, "file://"+write(t, content), nil).Find(t.Context())
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Find(%.30q) = %v, want an error with %q that does not quote the file", content, err, want)
		}
	}
}

func TestALongAnswerCrowdsOutNoOtherSource(t *testing.T) {
	got, failures := FindAll(t.Context(), []*Source{source(t, "m[1:200]", nil), source(t, "file://"+t.TempDir()+"/none", nil), source(t, "good", nil)})
	if len(got) != AddressesMax || !slices.Contains(got, "good:2377") || len(failures) != 1 {
		t.Errorf("FindAll = %q, %v, want %d addresses with the good one, and one failure", got, failures, AddressesMax)
	}
}

// First returns the first success or final refusal, or else all failures. Addresses that hang delay
// it only for a bounded time.
func TestFirst(t *testing.T) {
	verdict := errors.New("refused")
	try := func(ctx context.Context, address string) (string, error) {
		switch address {
		case "tarpit":
			<-ctx.Done()
			return "", ctx.Err()
		case "down":
			return "", errors.New(address)
		case "refuses":
			return "", verdict
		}
		return address, nil
	}
	for _, c := range []struct {
		addresses []string
		want      string
		within    time.Duration
	}{
		{[]string{"a", "b"}, "a []", 0},
		{[]string{"down", "b"}, "b []", 0},
		{[]string{"down", "down"}, " [down down]", 0},
		{[]string{"tarpit", "refuses", "b"}, " [refused]", headStart},
		{append(slices.Repeat([]string{"tarpit"}, AddressesMax-1), "b"), "b []", spreadMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			result, failures := First(t.Context(), c.addresses, try, func(err error) bool { return err == verdict })
			if got := fmt.Sprint(result, " ", failures); got != c.want || time.Since(began) > c.within {
				t.Errorf("First(%q) = %q after %s, want %q within %s", c.addresses, got, time.Since(began), c.want, c.within)
			}
		})
	}
}
