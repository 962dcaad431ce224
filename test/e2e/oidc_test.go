package e2e

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"warden/api"
	"warden/remote"
	"warden/test/oidctest"
	"warden/test/testcluster"
)

// TestOIDC follows CI jobs from their token to the end of their key. test/dashboard has the login
// with a browser.
func TestOIDC(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c, p := testcluster.New(t), oidctest.Start(t)
	leader, m := c.Host("m1"), c.Host("m2")
	leader.Ctl("swarm", "init")
	m.Join(leader.Token("manager"), leader)
	m.Ctl("zone", "create", "prod")

	wantRefusal(t, m, "calls itself", "oidc", "add", "forge", "--issuer", p.URL+"/")
	m.Ctl("swarm", "update", "--identity-issuer", "https://id.example")
	wantRefusal(t, m, "any deployer could then log in", "oidc", "add", "own", "--issuer", "https://ID.example/")
	printed := strings.Fields(m.Ctl("oidc", "add", "forge", "--issuer", p.URL))
	rootHash, audience := printed[5], m.Line("oidc", "ls", "--format", "{{.Audience}}")
	login := func(more ...string) []string { return slices.Concat(printed[1:6], more, []string{m.Address}) }
	wantRefusal(t, m, "any user of the provider", "operator", "create", "ci", "--role", "auditor", "--oidc", "forge:ref=refs/heads/main")
	wantRefusal(t, m, "no OIDC issuer", "operator", "create", "ci", "--role", "auditor", "--oidc", "froge:sub=1")
	m.Ctl("operator", "create", "ci", "--role", "deployer", "--zone", "prod", "--oidc", "forge:repository_id=42,ref=refs/heads/main")
	gitlab := func(claims map[string]any) *testcluster.Operator {
		return c.Machine("gitlab", "WARDEN_ID_TOKEN="+p.Token(audience, claims))
	}

	// The three sources of a token. Only the machine that has used a token can repeat its login.
	token, file, job := p.Token(audience, nil), filepath.Join(c.Dir, "token"), c.Machine("job")
	if err := os.WriteFile(file, []byte("\ufeff"+token+"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	job.Ctl(login("--id-token-file", file)...)
	job.Ctl(login("--id-token-file", file)...)
	wantRefusal(t, c.Machine("thief"), "[used-up]", login("--id-token-file", file)...)
	gitlab(nil).Ctl(login("--as", "ci")...)
	github := c.Machine("github", "ACTIONS_ID_TOKEN_REQUEST_URL="+p.URL+"/job?api-version=2", "ACTIONS_ID_TOKEN_REQUEST_TOKEN="+oidctest.Bearer)
	github.Ctl(login()...)
	github.Ctl("login", "--oidc", "forge")
	github.Ctl("login", "--oidc", "forge", "--name", "second")
	if got := github.Ctl("--context", "ci", "login", "--oidc", "forge"); !strings.Contains(got, `Current context is now "ci"`) {
		t.Errorf("a login with --context ci says %q, want it to renew that context", got)
	}
	wantRefusal(t, c.Machine("bare", "GITLAB_CI=true"), audience, login()...)
	wantRefusal(t, gitlab(map[string]any{"ref": "refs/heads/fork", "actor": "eve"}), "matches no binding", login()...)
	wantRefusal(t, gitlab(map[string]any{"exp": 1}), "[expired]", login()...)
	wantRefusal(t, gitlab(map[string]any{"aud": "vault"}), audience, login()...)
	wantRefusal(t, gitlab(map[string]any{"sub": "spiffe://" + strings.TrimPrefix(audience, "warden:") + ".warden.internal/x"}), "tasks cannot", login()...)
	wantRefusal(t, gitlab(nil), "[wrong-root]", "login", "--oidc", "forge", "--root-hash", strings.Repeat("0", 64), m.Address)

	job.CtlIn("text", "config", "create", "page", "-")
	wantRefusal(t, job, "[denied]", "zone", "create", "mine")
	const format = "{{.Operator}}/{{.Person}}/{{.Action}}/{{.Result}}"
	for _, want := range []string{"log in/ok", "log in/used-up", "create config/ok", "create zone/denied"} {
		testcluster.AwaitOutput(t, m, `ci/forge:repo:shop \(alice\)/`+want, "audit", "ls", "--operator", "alice", "--format", format)
	}
	testcluster.AwaitOutput(t, m, `oidc:forge/forge:repo:shop \(eve\)/log in/denied`, "audit", "ls", "--operator", "forge:repo:shop", "--format", format)
	if stored, _ := os.ReadFile(filepath.Join(job.Config, "contexts", "ci.json")); strings.Contains(string(stored)+c.Said(), token) {
		t.Error("the context or some output has the ID token")
	}

	// An admin's login leaves the context of an invitation alone, and makes nothing that lasts.
	m.Ctl("operator", "create", "ops", "--role", "admin", "--oidc", "forge:groups=ops")
	admin, ops := m.Invite("ops"), map[string]any{"groups": []string{"ops"}}
	wantRefusal(t, gitlab(ops), "the operators ci, ops", login()...)
	admin.CtlIn(p.Token(audience, ops), login("--as", "ops", "--id-token-file", "-")...)
	admin.Ctl("swarm", "join-token", "worker")
	for _, line := range []string{"operator invite ops", "swarm join-token manager", "swarm join-token --ttl 1h worker"} {
		wantRefusal(t, admin, "would outlast the login", strings.Fields(line)...)
	}
	admin.Ctl("--context", "ops", "operator", "invite", "ops")

	invited := m.Invite("ci")
	crowdLogsIn(t, c.Dir, remote.OIDCLogin{Issuer: "forge", Addresses: []string{m.Address}}, rootHash,
		func() string { return p.Token(audience, nil) }, func() { invited.Ctl("config", "ls") })

	// This person stays in the browser for longer than --timeout.
	m.Ctl("oidc", "add", "corp", "--issuer", oidctest.Start(t).URL, "--client-id", "warden")
	slow := c.Machine("laptop").Start("login", "--oidc", "corp", "--root-hash", rootHash, "--no-open", "--timeout", "3s", m.Address)
	defer func() {
		if said := slow.Output(); strings.Contains(said, "the browser has not returned") {
			t.Errorf("the login with a browser says %s, want it to wait", said)
		}
	}()

	// A stream ends with its key.
	var brief *testcluster.Operator
	said := cutStream(t, "config create", func(period string) *testcluster.Running {
		m.Ctl("oidc", "add", "forge", "--issuer", p.URL, "--ttl", period)
		brief = gitlab(nil)
		brief.Ctl(login("--as", "ci")...)
		return brief.Start("events", "--since", "1h")
	})
	if !strings.Contains(said, "wardenctl login --oidc forge") {
		t.Errorf("events with a key that expires = %s, want the command for the next login", said)
	}
	wantRefusal(t, brief, "`wardenctl login --oidc forge --name ci`", "config", "ls")

	// The provider is down when a manager starts.
	p.Fail(http.NotFound)
	m.Stop()
	m.Start()
	testcluster.AwaitTrue(t, "status names the issuer", func() bool {
		out, stderr, _ := m.Try("status")
		return strings.Contains(out+stderr, "OIDC issuer forge: this manager cannot fetch its keys")
	})
	testcluster.AwaitSuccess(t, m, "operator", "ls")
	wantRefusal(t, gitlab(nil), "cannot fetch the keys", login()...)
	invited.Ctl("config", "ls")
	m.Invite("ops").Ctl("config", "ls")

	job.Ctl("config", "ls")
	admin.Ctl("oidc", "rm", "forge")
	wantRefusal(t, job, "wardenctl login --oidc forge", "config", "ls")
	if got := m.Line("operator", "ls", "--filter", "name=ci", "--format", "{{.Keys}}"); got != "1 renewing" {
		t.Errorf("the keys of ci after the issuer's removal = %q, want 1 renewing", got)
	}
	admin.Ctl("--context", "ops", "audit", "verify")
}

// crowdLogsIn has 200 jobs log in from one address at once, and then be connected at once
// while meanwhile runs.
func crowdLogsIn(t *testing.T, dir string, l remote.OIDCLogin, rootHash string, token func() string, meanwhile func()) {
	hex.Decode(l.RootHash[:], []byte(rootHash))
	var connected, ended sync.WaitGroup
	leave := make(chan struct{})
	connected.Add(200)
	for i := range 200 {
		ended.Go(func() {
			folder, own := remote.Folder(filepath.Join(dir, fmt.Sprint("job-", i))), l
			own.Token = token()
			var client *remote.Client
			name, err := folder.LoginOIDC(t.Context(), "", own)
			if err == nil {
				client, err = folder.Open(name)
			}
			if err == nil {
				defer client.Close()
				_, err = api.NewControlClient(client).List(t.Context(), &api.ListRequest{Kind: api.Kind_KIND_CONFIG})
			}
			if err != nil {
				t.Errorf("job %d: %v", i, err)
			}
			connected.Done()
			<-leave
		})
	}
	defer ended.Wait()
	defer close(leave)
	connected.Wait()
	meanwhile()
}
