package access

import (
	"context"
	"testing"
	"time"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/test/oidctest"
)

// onWrite is a writer that calls a function.
type onWrite func()

func (f onWrite) Write(p []byte) (int, error) { f(); return len(p), nil }

func TestTheTimeoutDoesNotRunWhileAPersonIsInTheBrowser(t *testing.T) {
	for _, name := range []string{githubVariable, "GITHUB_ACTIONS", "GITLAB_CI"} {
		t.Setenv(name, "")
	}
	c := &cli.Run{Timeout: time.Minute}
	ctx, cancel := c.WithPauses(t.Context())
	defer cancel()
	browsing, leave := context.WithCancel(ctx)
	defer leave()
	paused := false
	c.Stderr = onWrite(func() {
		_, runs := ctx.Deadline()
		paused = !runs
		leave()
	})
	issuer := &api.OIDCIssuer{Name: "corp", Url: oidctest.Start(t).URL, ClientId: "warden"}
	_, err := (&oidcFlags{noOpen: true}).request(c)(browsing, issuer, "cluster", [32]byte{})
	if _, resumed := ctx.Deadline(); !paused || !resumed {
		t.Errorf("the timeout was paused: %t, and then resumed: %t; want both. The login ended with %v", paused, resumed, err)
	}
}
