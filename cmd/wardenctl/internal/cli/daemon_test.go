package cli

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
)

func TestSocketPath(t *testing.T) {
	for _, c := range []struct {
		flag, env, want string
		code            warden.Code
	}{
		{"", "", warden.DefaultSocket, ""},
		{"", "unix:///a", "/a", ""},
		{"unix:///b", "unix:///a", "/b", ""},
		{"unix://relative", "", "", warden.CodeUsage},
		{"/plain/path", "", "", warden.CodeUsage},
		{"", "tcp://192.0.2.1:2377", "", warden.CodeUnsupported},
	} {
		if got, err := socketPath(c.flag, c.env); got != c.want || warden.CodeOf(err) != c.code {
			t.Errorf("socketPath(%q, %q) = %q, %v, want %q, %q", c.flag, c.env, got, err, c.want, c.code)
		}
	}
}

func TestAPauseMovesTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cmd, start := &Run{Timeout: time.Minute}, &cobra.Command{}, time.Now()
		cmd.SetContext(t.Context())
		c.SignFlags(cmd)
		ctx, cancel := c.WithTimeout(cmd)
		defer cancel()
		derived, stop := context.WithCancel(ctx)
		defer stop()
		time.Sleep(time.Second)
		resume := c.Signing.Deadline.Pause()
		time.Sleep(time.Hour)
		resume()
		<-derived.Done()
		if at, _ := ctx.Deadline(); time.Since(start) != 61*time.Minute || !at.Equal(time.Now()) || derived.Err() != context.DeadlineExceeded {
			t.Errorf("the context ended after %s with %v, want its deadline after 61 minutes", time.Since(start), derived.Err())
		}
	})
}

// No run shows an unlock key that the cluster does not have: a repeated rotation makes a new key,
// and is another change.
func TestNewUnlockKeysAreNewChanges(t *testing.T) {
	id := func(recipient string) string {
		return changeID("x", api.Control_RotateUnlockKey_FullMethodName, &api.RotateUnlockKeyRequest{UnlockRecipient: []byte(recipient)}, 0)
	}
	a, b, again := id("a"), id("b"), id("a")
	if a == b || a != again {
		t.Errorf("changeID = %q and %q for two keys, %q for the first again", a, b, again)
	}
}

// A script may give all its runs one --request-id: logins for two registries are two changes.
func TestLoginsAreChangesOfTheirOwn(t *testing.T) {
	id := func(registry string) string {
		return changeID("x", api.Control_LogIn_FullMethodName, &api.LogInRequest{Registry: registry, User: "ci"}, 0)
	}
	if a, b := id("a.example"), id("b.example"); a == b || a != id("a.example") {
		t.Errorf("changeID = %q and %q for two registries", a, b)
	}
}
