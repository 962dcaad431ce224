package conformance

import (
	"fmt"
	"maps"
	"testing"

	"warden/executor"
)

// checkTokens checks that a token is there at the start, that a restarted daemon reads it back, and
// that a new token comes without a signal.
func (s suite) checkTokens(t *testing.T) {
	const show = `cd /run/identity; echo "$(cat api___a.jwt; echo -; cat jwks.json openid-configuration svid.pem)" | tr -d '\n'; echo;`
	version := func(svid, tokens int) executor.IdentityFiles {
		files := numbered(svid)
		files.Tokens = map[string]string{"api://a": fmt.Sprint("t", tokens), "withdrawn": ""}
		files.KeySet, files.Discovery = fmt.Append(nil, "j", tokens), fmt.Append(nil, "d", tokens)
		return files
	}
	spec := identify(t, s.spec(`show() { `+show+` }; trap show HUP; trap 'echo usr1' USR1; show; `+Idle))
	spec.Identity.Files, spec.Identity.Mode = func() executor.IdentityFiles { return version(0, 0) }, 0o440
	task, line := s.startFollowed(t, spec)
	if got := line(); got != "t0-j0d0s0" {
		t.Fatalf("the program says %q, want its first token", got)
	}
	adopted := as[executor.Identified](t, s.readopt(t, task))
	files, socket, err := adopted.ResumeIdentity(t.Context())
	must(t, err)
	if socket.Close(); !maps.Equal(files.Tokens, version(0, 0).Tokens) || string(files.KeySet) != "j0" {
		t.Errorf("ResumeIdentity() = %q and %q, want the first tokens and their keys", files.Tokens, files.KeySet)
	}
	must(t, adopted.RenewIdentity(t.Context(), version(0, 1), "SIGUSR1"))
	says(t, task, show+`stat -L -c %a:%s api___a.jwt withdrawn.jwt jwks.json; stat -L -c %u:%g *.jwt | grep -cx $(stat -L -c %u:%g key.pem)`,
		"t1-j1d1s0 440:2 440:0 444:2 2")
	// A task of an older daemon also gets files that it did not have at its start.
	files = version(1, 2)
	files.Tokens["late"] = "new"
	must(t, adopted.RenewIdentity(t.Context(), files, "SIGHUP"))
	says(t, task, "cat /run/identity/late.jwt", "new")
	if got := line(); got != "t2-j2d2s1" {
		t.Errorf("the program says %q, want no signal before its new SVID", got)
	}
}
