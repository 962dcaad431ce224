package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/spiffe/go-spiffe/v2/bundle/spiffebundle"
	"github.com/spiffe/go-spiffe/v2/svid/jwtsvid"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden"
	"warden/test/testcluster"
)

const (
	cloudAudience = "sts.amazonaws.com"
	vaultAudience = "https://vault.example.org/v1"
	tokenSubject  = "spiffe://example.org/zone/default/service/app"
)

// verifyInPython gets the published key set, the issuer and the audience as arguments, and the
// token on standard input. It prints the subject.
const verifyInPython = `
import sys, jwt
token = sys.stdin.read()
key = jwt.PyJWKSet.from_json(open(sys.argv[1]).read())[jwt.get_unverified_header(token)["kid"]]
print(jwt.decode(token, key.key, algorithms=["RS256"], issuer=sys.argv[2], audience=sys.argv[3])["sub"], end="")`

// tokenHolder is a task with both audiences, and the programs that verify its tokens.
type tokenHolder struct {
	t      *testing.T
	m      *testcluster.Host
	dir    string           // the task's warden.IdentityDir
	issuer *httptest.Server // serves the documents in dir, as a web server in the task would
}

func (h *tokenHolder) read(name string) string {
	data, _ := os.ReadFile(filepath.Join(h.dir, name))
	return string(data)
}

func (h *tokenHolder) token() string { return h.read(cloudAudience + ".jwt") }

func (h *tokenHolder) socket() workloadapi.ClientOption {
	return workloadapi.WithAddr("unix://" + h.dir + "/api.sock")
}

// fetch asks the task's Workload API for a token.
func (h *tokenHolder) fetch(audience string) (string, error) {
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	defer cancel()
	svid, err := workloadapi.FetchJWTSVID(ctx, jwtsvid.Params{Audience: audience}, h.socket())
	if err != nil {
		return "", err
	}
	return svid.Marshal(), nil
}

// verdicts gives a token to each verifier, which gets the present keys in its own way.
func (h *tokenHolder) verdicts(token, audience string) map[string]error {
	t, all := h.t, map[string]error{}
	ctx, cancel := context.WithTimeout(oidc.ClientContext(t.Context(), h.issuer.Client()), time.Minute)
	defer cancel()
	note := func(verifier string, verify func() (subject string, err error)) {
		subject, err := verify()
		if all[verifier] = err; err == nil && subject != tokenSubject {
			t.Errorf("%s reads the subject %q, want %q", verifier, subject, tokenSubject)
		}
	}
	bySPIFFE := func(svid *jwtsvid.SVID, err error) (string, error) {
		if err != nil {
			return "", err
		}
		return svid.ID.String(), nil
	}
	note("go-oidc", func() (string, error) {
		provider, err := oidc.NewProvider(ctx, h.issuer.URL)
		if err != nil {
			return "", err
		}
		got, err := provider.Verifier(&oidc.Config{ClientID: audience}).Verify(ctx, token)
		if err != nil {
			return "", err
		}
		return got.Subject, nil
	})
	note("python3-jwt", func() (string, error) {
		published := t.TempDir()
		issuer := h.m.Line("identity", "publish", published)
		if text, _ := os.ReadFile(published + "/.well-known/openid-configuration"); string(text) != h.read("openid-configuration") {
			t.Errorf("identity publish writes the discovery document %s, want the one that the task has", text)
		}
		python := exec.CommandContext(ctx, "/usr/bin/python3", "-c", verifyInPython, published+"/jwks.json", issuer, audience)
		python.Stdin = strings.NewReader(token)
		out, err := python.CombinedOutput()
		if err != nil {
			return "", fmt.Errorf("%w: %s", err, out)
		}
		return string(out), nil
	})
	note("go-spiffe with the SPIFFE bundle", func() (string, error) {
		bundle, err := spiffebundle.Parse(mtlsDomain, []byte(h.m.Ctl("identity", "bundle", "--format", "spiffe")))
		if err != nil {
			return "", err
		}
		return bySPIFFE(jwtsvid.ParseAndValidate(token, bundle, []string{audience}))
	})
	note("go-spiffe with FetchJWTBundles", func() (string, error) {
		bundles, err := workloadapi.FetchJWTBundles(ctx, h.socket())
		if err != nil {
			return "", err
		}
		return bySPIFFE(jwtsvid.ParseAndValidate(token, bundles, []string{audience}))
	})
	note("ValidateJWTSVID", func() (string, error) { return bySPIFFE(workloadapi.ValidateJWTSVID(ctx, token, audience, h.socket())) })
	return all
}

func (h *tokenHolder) expect(what, token, audience string, valid bool) {
	h.t.Helper()
	for verifier, err := range h.verdicts(token, audience) {
		if (err == nil) != valid {
			h.t.Errorf("%s says of %s: %v, want valid: %t", verifier, what, err, valid)
		}
	}
}

// awaitKeys waits until the task has n keys, and a token for which isWanted holds.
func (h *tokenHolder) awaitKeys(n int, isWanted func(token string) bool) (token string) {
	h.t.Helper()
	testcluster.Await(h.t, 2*time.Minute, func() error {
		token = h.token()
		if got := strings.Count(h.read("jwks.json"), `"kid"`); got != n || token == "" || !isWanted(token) {
			return fmt.Errorf("the task has %d keys, want %d keys and the right token", got, n)
		}
		return nil
	})
	return token
}

func otherThan(old string) func(string) bool { return func(token string) bool { return token != old } }

// TestTokensOfTasks follows the tokens of one task through a rotation, an eviction, a restart of
// the daemon and the withdrawal of an audience.
func TestTokensOfTasks(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	testcluster.Need(t, "/usr/bin/python3")
	if exec.Command("/usr/bin/python3", "-c", "import jwt, cryptography").Run() != nil {
		t.Skip("needs python3-jwt and python3-cryptography; `make setup` installs them")
	}
	c, mark := testcluster.New(t), fmt.Sprintf("1000.%d", time.Now().UnixNano())
	m, w := c.Host("m1"), c.Host("w1")
	unlockKey := regexp.MustCompile(`WDNKEY-\S+`).FindString(m.Ctl("swarm", "init", "--autolock", "--availability", "active"))
	w.Join(m.Token("worker"), m)
	h := &tokenHolder{t: t, m: m}
	h.issuer = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, h.read(filepath.Base(r.URL.Path)))
	}))
	defer h.issuer.Close()
	m.Ctl("swarm", "update", "--trust-domain", mtlsDomain.Name(), "--identity-issuer", h.issuer.URL)
	m.Ctl("zone", "update", "--audience-add", cloudAudience, "--audience-add", vaultAudience, "default")
	// The program ends if its token is missing at the start.
	m.Ctl("service", "create", "--name", "app", "--audience", cloudAudience, "--audience", vaultAudience, "--constraint", "node.hostname==m1",
		"--restart-condition", "none", "host", "sh", "-c", "test -s /run/identity/sts.amazonaws.com.jwt && exec sleep "+mark)
	m.Ctl("service", "create", "--name", "other", "--audience", cloudAudience, "--constraint", "node.hostname==w1", "host", "sleep", "1000")
	testcluster.AwaitRunning(t, m, "app", 1)
	testcluster.AwaitRunning(t, m, "other", 1)
	h.dir = fmt.Sprintf("/proc/%d/root%s", awaitPids(t, "sleep\x00"+mark, 1)[0], warden.IdentityDir)
	first := h.token()
	h.expect("the first token", first, cloudAudience, true)
	h.expect("a token for another audience", first, vaultAudience, false)
	if got, err := h.fetch(vaultAudience); got != h.read("https___vault.example.org_v1.jwt") || err != nil {
		t.Errorf("FetchJWTSVID(%s) = %v, want the token in the file", vaultAudience, err)
	}
	if _, err := h.fetch("other"); status.Code(err) != codes.PermissionDenied {
		t.Errorf("FetchJWTSVID(another audience) = %v, want %v", err, codes.PermissionDenied)
	}

	t.Log("The next key is published before it signs, and the old key leaves at the end.")
	m.Ctl("identity", "rotate")
	h.awaitKeys(2, otherThan(""))
	h.expect("the first token during the overlap", first, cloudAudience, true)
	m.Ctl("identity", "rotate", "--overlap", "0")
	second := h.awaitKeys(1, otherThan(first))
	h.expect("the token of the new key", second, cloudAudience, true)

	t.Log("The removal of a compromised node ends all earlier tokens.")
	w.Kill()
	out, stderr, _ := m.Try("node", "rm", "--force", "--compromised", "w1")
	if !regexp.MustCompile(`(?s)tokens of tasks.*` + cloudAudience).MatchString(out + stderr) {
		t.Errorf("node rm --compromised names no tokens:\n%s%s", out, stderr)
	}
	m.Ctl("service", "rm", "other")
	third := h.awaitKeys(1, otherThan(second))
	h.expect("a token from before the eviction", second, cloudAudience, false)
	h.expect("the token after the eviction", third, cloudAudience, true)

	t.Log("A locked manager serves the token that the task has.")
	m.Kill()
	m.Start()
	testcluster.Await(t, time.Minute, func() error {
		got, err := h.fetch(cloudAudience)
		if err == nil && got != third {
			t.Fatal("the API serves another token than before the restart")
		}
		return err
	})
	m.CtlIn(unlockKey, "swarm", "unlock")

	t.Log("The zone withdraws an audience.")
	testcluster.AwaitSuccess(t, m, "zone", "update", "--audience-rm", vaultAudience, "default")
	testcluster.AwaitOutput(t, m, "no token for "+vaultAudience, "service", "ps", "--no-trunc", "app")
	// The node can report the withdrawal a moment before it delivers the task's new files.
	testcluster.Await(t, limit, func() error {
		_, err := h.fetch(vaultAudience)
		file := h.read("https___vault.example.org_v1.jwt")
		if status.Code(err) != codes.PermissionDenied || file != "" {
			return fmt.Errorf("FetchJWTSVID(a withdrawn audience) = %v and a file of %d bytes, want %v and an empty file",
				status.Code(err), len(file), codes.PermissionDenied)
		}
		return nil
	})
	if out, _, _ := m.Try("status"); !strings.Contains(out, "app ("+vaultAudience+")") || h.token() != third {
		t.Errorf("the other token has changed, or the status does not name the withdrawn audience:\n%s", out)
	}
	testcluster.AwaitOutput(t, m, `create service.*identity=true audiences=`+cloudAudience, "audit", "ls", "--format", "json")

	t.Log("Tokens with a short lifetime renew themselves.")
	m.Ctl("swarm", "update", "--identity-ttl", "6s")
	h.awaitKeys(1, otherThan(h.awaitKeys(1, otherThan(third))))
	for _, token := range []string{first, second, third} {
		if strings.Contains(c.Said(), token) {
			t.Error("a command has printed a token")
		}
	}
}
