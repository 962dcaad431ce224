package dashboard

import (
	"bufio"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"warden/test/testcluster"
)

// startProvider runs the provider in oidcprovider, and returns its URL.
func startProvider(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "provider")
	if out, err := exec.Command("go", "build", "-C", "oidcprovider", "-trimpath", "-ldflags", "-s -w", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("building the provider: %v\n%s", err, out)
	}
	cmd := exec.Command(program)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	line, err := bufio.NewReader(out).ReadString('\n')
	check(t, err)
	return strings.TrimSpace(line)
}

// TestLoginWithABrowser is in this package because the browser is.
func TestLoginWithABrowser(t *testing.T) {
	testcluster.Root(t)
	needChromium(t)
	c, issuer := testcluster.New(t), startProvider(t)
	m, laptop := c.Host("m1"), c.Machine("laptop")
	m.Ctl("swarm", "init")
	login := strings.Fields(m.Ctl("oidc", "add", "corp", "--issuer", issuer, "--client-id", "warden"))[1:]
	m.Ctl("operator", "create", "ops", "--role", "admin", "--oidc", "corp:sub=id1")

	logIn := func(user string, code int, text string, args ...string) {
		t.Helper()
		running, address := laptop.Start(append(args, "--no-open")...), ""
		testcluster.Until(t, "wardenctl prints the address", func() bool {
			address = strings.TrimSpace(regexp.MustCompile(`http://\S+\n`).FindString(running.Output()))
			return address != ""
		})
		asked, err := url.Parse(address)
		check(t, err)
		if got := asked.Query().Get("code_challenge_method"); got != "S256" {
			t.Errorf("the method of PKCE = %q, want S256", got)
		}
		// A request without the state does not end the login.
		stray, err := http.Get(asked.Query().Get("redirect_uri") + "?code=1&state=guessed")
		check(t, err)
		if stray.Body.Close(); stray.StatusCode != http.StatusBadRequest {
			t.Errorf("a request with another state = %s", stray.Status)
		}
		p := newTab(t, "")
		p.expect(`^a request to http://127\.0\.0\.1:|favicon\.ico`)
		p.do(chromedp.Navigate(address))
		eval[bool](p, `user => (username.value = user, password.value = 'verysecure', document.querySelector('button').click(), true)`, user)
		if got := running.Wait(); got != code || !strings.Contains(running.Output(), text) {
			t.Fatalf("the login of %s = exit %d, %s; want %q", user, got, running.Output(), text)
		}
		p.see("body", "Return to the terminal")
	}
	logIn("test-user2", 3, `the ID token of "id2" matches no binding`, login...)
	logIn("test-user@127.0.0.1", 0, "as ops, until", login...)
	logIn("test-user@127.0.0.1", 0, "as ops, until", "login", "--oidc", "corp")
	laptop.Ctl("zone", "create", "shop")
	if got := m.Line("audit", "ls", "--action", "create zone", "--tail", "1", "--format", "{{.Person}}"); !strings.HasPrefix(got, "corp:id1") {
		t.Errorf("the person who created the zone = %q, want corp:id1", got)
	}
}
